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
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
)

// Clients repeat a batch for as long as the store hangs, so only the buffer can bound the repeats that wait.
func TestWaitingRepeatsTakeRoom(t *testing.T) {
	inGroup(t, func(g *group) {
		a := g.node("a")
		id := g.create("x", api.LogConfig{})
		o := a.producer(id, "")
		entry := strings.Repeat("x", 1<<20-1<<10)
		for seq := uint64(1); seq <= 2; seq++ { // the second round needs all the room again
			hang := a.faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
			var copies []*sending
			for range roomBatches {
				copies = append(copies, a.send(id, batch(o, seq, entry)))
				synctest.Wait()
			}
			busy := failsAs[*api.BusyError](a.send(id, batch(o, seq, entry)))
			require.Contains(g, busy.What, "the buffer is full")
			require.Positive(g, hang.Hits())

			a.faults.Clear()
			for _, x := range copies {
				x.at(fragment.LSN(seq))
			}
			require.Equal(g, seq, a.Stats().AppendedEntries)
		}
	}, "a")
}

// The buffer counts a post's batches, but not the request that they were made from.
func TestAbandonedPostFreesItsRequest(t *testing.T) {
	inGroup(t, func(g *group) {
		a := g.node("a")
		id := g.create("x", api.LogConfig{})
		a.producer(id, "")
		text := strings.Repeat("x", 64<<10)
		hang := a.faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		postAndGiveUp := func(want error) weak.Pointer[byte] {
			ctx, cancel := context.WithTimeout(g.Context(), time.Second)
			defer cancel()
			entry := []byte(text)
			_, err := a.Streams().Do(ctx, streams.Request{Log: id, Post: &streams.Post{Messages: [][]byte{entry}, Producer: "p"}})
			require.ErrorIs(g, err, want)
			return weak.Make(&entry[0])
		}
		first := postAndGiveUp(api.ErrUncertain)
		repeat := postAndGiveUp(api.ErrUnavailable)
		require.Positive(g, hang.Hits())
		runtime.GC()
		require.Nil(g, first.Value())
		require.Nil(g, repeat.Value())

		a.faults.Clear()
		require.Eventually(g, func() bool { return a.Stats().AppendedEntries > 0 }, time.Minute, time.Millisecond)
		require.Equal(g, []string{text}, g.contents(id))
	}, "a")
}
