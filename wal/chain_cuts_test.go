package wal_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// TestRequestedCuts: a cycle frees every fragment that holds an entry, though the chain stays
// open. A node with nothing new to cut writes nothing.
func TestRequestedCuts(t *testing.T) {
	inScrubbedGroup(t, func(g *group) {
		a, b := g.start("a", uncached), g.start("b", uncached)
		id := g.create("x", api.LogConfig{})
		w := a.writer(id)
		follower := b.follow(id, api.Level{})
		for _, n := range []int{3, 7, 20} { // within the first cut, up to a cut's end, over several
			w.puts(n)
			g.collect()
			require.Len(g, g.mem.Keys(fragment.ChainPrefix(1)), 2, "the opening and an empty fragment")
			require.Equal(g, w.all[len(w.all)-n:], words(g, follower, n, time.Minute))
			require.Equal(g, w.all, a.all(id, api.Level{}))
		}
		require.NoError(g, follower.Close())
		before := a.faults.Count(blobtest.Create)
		g.collect()
		require.Equal(g, before, a.faults.Count(blobtest.Create))
		require.Equal(g, 1, b.faults.Count(blobtest.Create), "its opening")
	})
}

// TestCollectionUnderLoad: cycles end while appends, cuts and merges go on. Each compacts all
// that was durable when it began, and the writer has nothing to warn of.
func TestCollectionUnderLoad(t *testing.T) {
	inScrubbedGroup(t, func(g *group) {
		a := g.start("a", func(c *wal.Config) { c.CutFragments, c.CacheBytes = 1, -1 })
		a.faults.Add(blobtest.Fault{Kind: blobtest.Create, Delay: 10 * time.Millisecond})
		id := g.create("x", api.LogConfig{})
		w := a.writer(id)
		done := make(chan struct{})
		go func() {
			defer close(done)
			w.puts(300)
		}()
		for i := range 8 {
			time.Sleep(time.Duration(150+i*50) * time.Millisecond)
			durable := a.Report().Chains[0].Durable
			g.collect()
			g.collected(1, durable-1)
		}
		<-done
		require.Equal(g, w.all, a.all(id, api.Level{}))
		require.NotContains(g, g.out.String(), "level=WARN")
	})
}

// TestIdleCuts: a node without traffic cuts what it has after CutAge, makes that compactable
// after another, and then writes nothing.
func TestIdleCuts(t *testing.T) {
	inGroup(t, func(g *group) {
		a := g.start("a", func(c *wal.Config) { c.CutAge = 8 * time.Minute })
		id := g.create("x", api.LogConfig{})
		w := a.writer(id)
		w.puts(3)
		time.Sleep(7 * time.Minute)
		require.Empty(g, g.chain(1).Cuts)
		time.Sleep(2*time.Minute + time.Second)
		require.Len(g, g.chain(1).Cuts, 1)
		time.Sleep(8 * time.Minute)
		require.Len(g, g.chain(1).Compactable(), 1)
		before := a.requests()
		time.Sleep(time.Hour)
		require.Equal(g, before, a.requests())
		w.puts(1)
		a.crash()
		b := g.start("b", nil)
		g.takeOver("a", b)
		require.Equal(g, w.all, b.all(id, api.Level{Linearizable: true}))
	})
}

// TestChainReplacement: a writer replaces a chain whose states are large because of deleted
// logs. It keeps one whose states are large because of logs that it still writes.
func TestChainReplacement(t *testing.T) {
	const limit = 2 << 10
	wal.SetStateBytesMax(t, limit)
	inScrubbedGroup(t, func(g *group) {
		a := g.start("a", nil)
		lastIndexBytes := func() uint64 {
			time.Sleep(time.Second)
			open := g.chains("a")
			require.Len(g, open, 1)
			return open[0].Cuts[len(open[0].Cuts)-1].Index.Size
		}
		var writers []*writer
		for i := range 80 {
			w := a.writer(g.create(fmt.Sprint("log-", i), api.LogConfig{}))
			w.puts(1)
			writers = append(writers, w)
		}
		kept := writers[0]
		for range 16 {
			time.Sleep(time.Millisecond) // no cut begins while the one before it runs
			kept.puts(1)
		}
		require.Greater(g, lastIndexBytes(), uint64(limit*3/2))
		require.Equal(g, fsm.ChainOpen, g.chain(1).State)

		for _, w := range writers[1:] {
			require.NoError(g, a.Delete(g.Context(), logservice.Delete{Log: w.id}))
		}
		for range 40 {
			kept.putAgain()
			time.Sleep(time.Millisecond) // lets a cut end
		}
		require.Equal(g, fsm.ChainSealed, g.chain(1).State)
		require.Less(g, lastIndexBytes(), uint64(limit))
		require.EqualValues(g, 2, g.chains("a")[0].Epoch)
		require.Equal(g, kept.all, a.all(kept.id, api.Level{}))
	})
}

// putAgain is put for a log that may be changing chains: it repeats an append that was moved.
func (w *writer) putAgain() {
	word := fmt.Sprint("word ", len(w.all))
	w.seq++
	w.all = append(w.all, word)
	x := w.m.send(w.id, batch(w.o, w.seq, word))
	if <-x.done; x.err != nil {
		x.is(api.ErrMoved)
		x = w.m.send(w.id, batch(w.o, w.seq, word))
	}
	x.at(fragment.LSN(len(w.all)))
}
