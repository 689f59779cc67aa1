package node_test

import (
	"math"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// highTerm is not exact as a float, and its lower half is below the terms of 32 bits in these tests.
const highTerm uint64 = 1<<60 + 3

// requireTerm checks that a log shows a term, and refuses lower ones.
func requireTerm(t *testing.T, log *wpd.Log, term uint64) {
	t.Helper()
	for _, lower := range []uint64{0, math.MaxUint32, term - 1} {
		_, err := log.Writer(t.Context(), wpd.ExclusiveAt64(lower))
		var fenced *wpd.FencedError
		require.ErrorAs(t, err, &fenced)
		require.Equal(t, wpd.FencedError{What: "term", Have: lower, Want: term}, *fenced)
	}
	info, err := log.Info(t.Context())
	require.NoError(t, err)
	require.Equal(t, term, info.Term)
}

func TestTermsOf64Bits(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		c := testcluster.New(t, 3)
		log, err := c.Client().Create(ctx, "log", wpd.LogConfig{})
		require.NoError(t, err)
		elsewhere, err := c.Node(1).Client().Log(ctx, "log")
		require.NoError(t, err)

		primary := openWriter(t, log, wpd.ExclusiveAt(9))
		_, err = c.Node(0).Node().MoveLog(ctx, "log", c.Node(2).Name)
		require.NoError(t, err)
		for _, term := range []uint64{9, math.MaxUint32, 1 << 32, highTerm, highTerm} {
			successor := openWriter(t, elsewhere, wpd.ExclusiveAt64(term))
			_, err := primary.Append(ctx, []byte("fenced"))
			requireAs[*wpd.FencedError](t, err)
			primary = successor
		}
		requireTerm(t, log, highTerm)
		put(t, primary, "a") // a refused open fences nobody
		require.NoError(t, primary.Close())

		fork, err := log.Fork(ctx, "fork", wpd.ForkOptions{})
		require.NoError(t, err)
		require.NoError(t, openWriter(t, fork, wpd.ExclusiveAt(1)).Close(), "a fork has terms of its own")

		c.Kill(c.Writer("log"))
		requireTerm(t, log, highTerm)
		require.NoError(t, log.ReleaseExclusive(ctx))
		put(t, openWriter(t, log), "b")
		requireTerm(t, log, highTerm)
		put(t, openWriter(t, log, wpd.ExclusiveAt64(math.MaxUint64)), "c")
		requireTerm(t, log, math.MaxUint64)
		require.Equal(t, []string{"a", "b", "c"}, dataOf(t, log, wpd.Earliest, wpd.Linearizable()))
	})
}

// The newest writer never appends, and no checkpoint knows of it.
func TestTermOf64BitsIsRecovered(t *testing.T) {
	w := quietWorld(t, blobtest.NewMem())
	p := start(t, w)
	log := create(t, p, "log")
	put(t, openWriter(t, log, wpd.ExclusiveAt64(highTerm-1)), "a")
	openWriter(t, log, wpd.ExclusiveAt64(highTerm))
	crash(t, w, p)
	require.NoError(t, os.RemoveAll(w.Dir))
	require.Empty(t, recovered(t, w, nil).Conflicts)

	p = startUntilEnd(t, w)
	requireTerm(t, create(t, p, "log"), highTerm)
	putAll(t, p, "log", []string{"b"}, wpd.ExclusiveAt64(highTerm))
	require.Equal(t, map[wpd.LSN]string{1: "a", 2: "b"}, content(t, p, "log"))
	whole(t, w)
}
