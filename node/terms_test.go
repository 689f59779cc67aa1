package node_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func requireTermRefused(t *testing.T, log *wpd.Log, term, present uint32) {
	t.Helper()
	_, err := log.Writer(t.Context(), wpd.ExclusiveAt(term))
	var fenced *wpd.FencedError
	require.ErrorAs(t, err, &fenced)
	require.Equal(t, wpd.FencedError{What: "term", Have: uint64(term), Want: uint64(present)}, *fenced)
}

func TestTerms(t *testing.T) {
	for _, config := range []wpd.LogConfig{{}, {Durability: wpd.DurabilityJournal}, {Dedicated: true}} {
		t.Run(fmt.Sprint(config.Durability, config.Dedicated), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				ctx := t.Context()
				c := testcluster.New(t, 3)
				log, err := c.Client().Create(ctx, "log", config)
				require.NoError(t, err)
				fenced := func(w *wpd.Writer) {
					t.Helper()
					_, err := w.Append(ctx, []byte("fenced"))
					requireAs[*wpd.FencedError](t, err)
				}
				plain := openWriter(t, log, wpd.Exclusive())
				put(t, plain, "a")
				first := openWriter(t, log, wpd.ExclusiveAt(5))
				fenced(plain)
				requireTermRefused(t, log, 4, 5)
				requireTermRefused(t, log, 0, 5)
				put(t, first, "b") // a refused open fences nobody

				equal := openWriter(t, log, wpd.ExclusiveAt(5))
				fenced(first)
				put(t, equal, "c")
				elsewhere, err := c.Node((c.Writer("log")+1)%3).Client().Log(ctx, "log")
				require.NoError(t, err)
				require.NoError(t, openWriter(t, elsewhere, wpd.ExclusiveAt(7)).Close())
				fenced(equal)

				c.Kill(c.Writer("log"))
				requireTermRefused(t, log, 6, 7)
				require.NoError(t, log.ReleaseExclusive(ctx))
				put(t, openWriter(t, log), "d")
				requireTermRefused(t, log, 6, 7)
				put(t, openWriter(t, log, wpd.ExclusiveAt(1<<32-1)), "e")
				require.Equal(t, []string{"a", "b", "c", "d", "e"}, dataOf(t, log, wpd.Earliest, wpd.Linearizable()))
			})
		})
	}
}

// The newest writer never appends, and no checkpoint knows of it.
func TestTermIsRecovered(t *testing.T) {
	w := quietWorld(t, blobtest.NewMem())
	p := start(t, w)
	log := create(t, p, "log")
	put(t, openWriter(t, log, wpd.ExclusiveAt(2)), "a")
	openWriter(t, log, wpd.ExclusiveAt(3))
	crash(t, w, p)
	require.NoError(t, os.RemoveAll(w.Dir))
	r := recovered(t, w, nil)
	require.Equal(t, "none", r.Base)

	p = startUntilEnd(t, w)
	log = create(t, p, "log")
	requireTermRefused(t, log, 2, 3)
	putAll(t, p, "log", []string{"b"}, wpd.ExclusiveAt(3))
	require.Equal(t, map[wpd.LSN]string{1: "a", 2: "b"}, content(t, p, "log"))
	whole(t, w)
}
