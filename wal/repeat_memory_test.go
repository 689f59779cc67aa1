package wal_test

import (
	"context"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/contract/streams"
	"github.com/wpd-io/wpd/wal/api"
)

// largeEntry has an allocation of its own, so a weak pointer tells when it is freed.
var largeEntry = strings.Repeat("x", 64<<10)

func isFreed(p weak.Pointer[byte]) bool {
	runtime.GC()
	return p.Value() == nil
}

// The buffer counts only the first copy of a batch, so nothing would bound the repeats that wait for a store that hangs.
func TestWaitingRepeatKeepsNoEntries(t *testing.T) {
	inGroup(t, func(g *group) {
		a := g.node("a")
		id := g.create("x", api.LogConfig{})
		o := a.producer(id, "")
		hang := a.faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		send := func() (*sending, weak.Pointer[byte]) {
			b := batch(o, 1, largeEntry)
			return a.send(id, b), weak.Make(&b.Bytes()[0])
		}
		first, firstBytes := send()
		synctest.Wait()
		repeat, repeatBytes := send()
		repeat.waits()
		require.Positive(g, hang.Hits())
		require.False(g, isFreed(firstBytes))
		require.True(g, isFreed(repeatBytes))

		a.faults.Clear()
		first.at(1)
		repeat.at(1)
		require.EqualValues(g, 1, a.Stats().AppendedEntries)
	}, "a")
}

func TestAbandonedRepeatOfAPostKeepsNoEntries(t *testing.T) {
	inGroup(t, func(g *group) {
		a := g.node("a")
		id := g.create("x", api.LogConfig{})
		a.producer(id, "")
		hang := a.faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		postAndGiveUp := func(want error) weak.Pointer[byte] {
			ctx, cancel := context.WithTimeout(g.Context(), time.Second)
			defer cancel()
			entry := []byte(largeEntry)
			_, err := a.Streams().Do(ctx, streams.Request{Log: id, Post: &streams.Post{Messages: [][]byte{entry}, Producer: "p"}})
			require.ErrorIs(g, err, want)
			return weak.Make(&entry[0])
		}
		postAndGiveUp(api.ErrUncertain)
		repeatBytes := postAndGiveUp(api.ErrUnavailable)
		require.Positive(g, hang.Hits())
		require.True(g, isFreed(repeatBytes))

		a.faults.Clear()
		require.Eventually(g, func() bool { return a.Stats().AppendedEntries > 0 }, time.Minute, time.Millisecond)
		require.Equal(g, []string{largeEntry}, g.contents(id))
	}, "a")
}
