package segment

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// historyThenTail makes a chain of 300 fragments of logs 1 and 2, followed by 5 of log 3.
func historyThenTail(t *testing.T, o Options) *built {
	return build(t, 305, o, func(i int) []fragment.LogID {
		if i < 300 {
			return []fragment.LogID{1, 2}
		}
		return []fragment.LogID{3}
	})
}

// getsOf reads a whole log, checks it, and returns the number of GETs.
func getsOf(t *testing.T, b *built, r *Reader, v View, log fragment.LogID) int {
	t.Helper()
	before := b.Count(blobtest.Read)
	got, damage := readAll(t, r, v, stayOf(log), 1)
	require.Empty(t, damage)
	requireBatches(t, b.sent[log], got)
	return b.Count(blobtest.Read) - before
}

// A reader catches up on much more than the cache holds. The fragments that were just
// written are still cached afterwards.
func TestCatchUpKeepsWhatWasJustWritten(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		cache := NewCache(24 << 10)
		b := historyThenTail(t, Options{Cache: cache, CutFragments: 100})
		v := b.sealed()
		r := NewReader(b.store, cache, nil)
		defer r.Close()
		x, err := r.Final(t.Context(), v)
		require.NoError(t, err)
		rows := x.Find(3, 3)
		require.Len(t, rows, 5)
		tailGets := func() int {
			before := b.Count(blobtest.Read)
			for i, row := range rows {
				s, err := r.Slice(t.Context(), testChain.Epoch, stayOf(3), row)
				require.NoError(t, err)
				requireBatches(t, b.sent[3][i:i+1], s.Batches)
			}
			return b.Count(blobtest.Read) - before
		}
		require.Zero(t, tailGets())
		require.Greater(t, getsOf(t, b, r, v, 1), 200)
		require.Zero(t, tailGets())
	})
}

// A node that follows another's chain fetches the tail once for all its tailing readers,
// although a catch-up read of the same open segment comes between them.
func TestCatchUpKeepsTheTailOfAFollowedChain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		b := historyThenTail(t, Options{})
		f := newWatcher(testChain, nil)
		require.NoError(t, f.Walk(t.Context(), b.store, WalkOptions{}))
		v := View{Chain: testChain, Open: f}
		r := NewReader(b.store, NewCache(16<<10), nil)
		defer r.Close()
		gets := func(log fragment.LogID) int {
			before := b.Count(blobtest.Read)
			rows, err := r.Rows(t.Context(), v, stayOf(log), 1, 1000)
			require.NoError(t, err)
			var got []fragment.Batch
			for _, row := range rows {
				s, err := r.SliceIn(t.Context(), v, stayOf(log), row)
				require.NoError(t, err)
				got = append(got, s.Batches...)
			}
			requireBatches(t, b.sent[log], got)
			return b.Count(blobtest.Read) - before
		}
		require.Equal(t, 5, gets(3))
		require.Equal(t, 300, gets(1))
		require.Zero(t, gets(3))
		require.Greater(t, gets(1), 290, "the catch-up read did overflow the cache")
	})
}

// Each class keeps its share against the others, and gives up what it does not use.
func TestCacheShares(t *testing.T) {
	const size, slots = 100, 12
	var n uint64
	fill := func(c *Cache, class class, count int) {
		for range count {
			n++
			c.insert(&cached{key: cacheKey{n: n}, bytes: size, class: class})
		}
	}
	held := func(c *Cache) (count [classes]int) {
		for class := range classes {
			count[class] = c.queues[class].order.Len()
		}
		return count
	}
	bubble.Test(t, func(t *testing.T) {
		for class := range classes {
			c := NewCache(slots * (size + cachedBytes))
			fill(c, class, 50)
			require.Equal(t, slots, held(c)[class], "alone, class %d has the whole cache", class)
		}

		c := NewCache(slots * (size + cachedBytes))
		fill(c, classTail, 50)
		fill(c, classIndex, 50)
		require.Equal(t, [classes]int{classTail: 8, classIndex: 4}, held(c), "the indexes of a catch-up read leave the tail its share")
		fill(c, classScan, 50)
		require.Equal(t, [classes]int{classTail: 8, classIndex: 2, classScan: 2}, held(c))
		require.NotNil(t, c.get(cacheKey{n: n}), "catch-up readers still share what was read last")

		time.Sleep(protectedFor + time.Second)
		fill(c, classScan, slots)
		require.Equal(t, [classes]int{classScan: slots}, held(c), "the shares of an idle node are free")
	})
}

// A catch-up read that reaches the tail does not make its old fragments outlast the newest.
func TestTailIsEvictedInOrderOfArrival(t *testing.T) {
	c := NewCache(3 * (100 + cachedBytes))
	for n := range uint64(3) {
		c.insert(&cached{key: cacheKey{n: n}, bytes: 100, class: classTail})
	}
	require.NotNil(t, c.get(cacheKey{n: 0}))
	require.NotNil(t, c.get(cacheKey{n: 1}))
	c.insert(&cached{key: cacheKey{n: 3}, bytes: 100, class: classTail})
	require.NotNil(t, c.get(cacheKey{n: 2}))
	require.Nil(t, c.get(cacheKey{n: 0}))
}

// A slice that lies in the buffer of a range request keeps all of that in memory.
func TestCacheCountsSharedBuffersInFull(t *testing.T) {
	c := NewCache(1 << 20)
	key := cacheKey{epoch: 7, n: 1}
	slice := []fragment.Batch{makeBatch(1, 1, 1, 1, 1, 100)}
	c.insert(&cached{key: key, bytes: 10_000, shared: true, slices: map[fragment.LogID][]fragment.Batch{1: slice}})
	c.putSlice(key, 2, slice, 200, classScan)
	c.putSlice(key, 3, slice, 200, classScan)
	_, _, bytes := c.Stats()
	require.EqualValues(t, 10_400+cachedBytes+3*cachedSliceBytes, bytes)
}
