package e2e

import (
	"context"
	"iter"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
)

func bytesIn(mem *blobtest.Mem) (n int) {
	for _, key := range mem.Keys("") {
		object, _ := mem.Object(key)
		n += len(object)
	}
	return n
}

// The cluster compacts between the runs. It keeps fragments of 1 MiB or more as they are, and packs
// smaller ones. The history then has both forms of those, and a third if their packs are merged.
func TestHistoryOfAGrowingLogSharesItsBytes(t *testing.T) {
	defer func(old compaction.Tiers) { compaction.Limits = old }(compaction.Limits)
	for name, c := range map[string]struct {
		fragments, entryBytes int
		mergeRows             int
		most                  float64
	}{
		"full fragments":          {1, 1 << 20, compaction.Limits.MergeRows, 1.05},
		"small fragments":         {4, 16 << 10, 0, 2.1},
		"small fragments, merged": {4, 16 << 10, compaction.Limits.MergeRows, 2.8},
	} {
		compaction.Limits.MergeRows = c.mergeRows
		inHistoryWorld(t, func(w *historyWorld) {
			writer, err := w.log("a").Writer(w.Context())
			require.NoError(w, err)
			random, data := rand.NewChaCha8([32]byte{}), make([]byte, c.entryBytes)
			compactions := 0
			for range 30 {
				compactions += int(w.collect().Compactions)
				for range c.fragments {
					_, _ = random.Read(data) // it never fails
					_, err := writer.Append(w.Context(), data)
					require.NoError(w, err)
				}
				w.runAfter(day, 30*day)
			}
			require.NoError(w, writer.Close())
			require.Len(w, w.times(), 30)
			require.GreaterOrEqual(w, compactions, 29)

			one := blobtest.NewMem()
			_, err = w.try(one)
			require.NoError(w, err)
			ratio := float64(bytesIn(w.target)) / float64(bytesIn(one))
			t.Logf("%s: 30 runs take %.3f times the %d bytes of one", name, ratio, bytesIn(one))
			require.LessOrEqual(w, ratio, c.most, name)
		})
	}
}

// countingStore counts reads and listed keys, but not the sample of a run, which has a fixed limit.
type countingStore struct {
	*blobtest.Mem
	count atomic.Int64
}

func (s *countingStore) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	s.count.Add(1)
	return s.Mem.ReadRange(ctx, key, offset, length)
}

func (s *countingStore) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for key, err := range s.Mem.List(ctx, prefix, after) {
			sampled := slices.Contains([]string{"chains/", "index/", "packs/"}, prefix) || prefix == "backup/runs/" && after == ""
			if !sampled {
				s.count.Add(1)
			}
			if !yield(key, err) {
				return
			}
		}
	}
}

func TestRunDoesNotFollowTheHistory(t *testing.T) {
	setSkipAfter(t, 2)
	cost := func(runs int) (cost int64) {
		inHistoryWorld(t, func(w *historyWorld) {
			for range runs + 2 {
				w.churn()
				w.append("a", 1) // its cut has an index below index/
				w.runAfter(time.Hour, time.Duration(runs)*time.Hour)
			}
			w.churn()
			w.clock = w.clock.Add(time.Hour)
			store := &countingStore{Mem: w.target}
			c := w.keeping(0)
			c.Target = open(store)
			r, err := backup.Run(w.Context(), c)
			require.NoError(w, err)
			require.EqualValues(w, 1, r.ExpiredRuns)
			require.Positive(w, r.DeletedObjects)
			require.False(w, r.Rechecked)
			cost = store.count.Load()
		})
		return cost
	}
	short, long := cost(10), cost(30)
	t.Logf("reads and listed keys with 10 runs: %d; with 30: %d", short, long)
	require.LessOrEqual(t, long, short+5)
}

// requestCounter returns a store that counts its requests.
func requestCounter(mem *blobtest.Mem, count *atomic.Int64) *blobtest.Faults {
	store := blobtest.NewFaults(mem)
	store.Hook(func(context.Context, blobtest.Op) error {
		count.Add(1)
		return nil
	})
	return store
}

// The same cluster is backed up daily for two weeks, with the default history and without one.
func TestCostOfTheDefaultHistory(t *testing.T) {
	for name, c := range map[string]struct {
		trims     bool
		mostBytes float64
	}{
		"a growing log":          {false, 2.5},
		"a log that keeps a day": {true, 6},
	} {
		inHistoryWorld(t, func(w *historyWorld) {
			writer := must(w.log("a").Writer(w.Context()))
			random, data := rand.NewChaCha8([32]byte{}), make([]byte, 16<<10)
			with, without := w.target, blobtest.NewMem()
			var requestsWith, requestsWithout atomic.Int64
			run := func(target *blobtest.Mem, count *atomic.Int64, keep time.Duration) {
				c := w.keeping(keep)
				c.DefaultKeep = backup.KeepDefault
				c.Source = open(requestCounter(w.source, count))
				c.Target = open(requestCounter(target, count))
				must(backup.Run(w.Context(), c))
			}
			const days = 14
			for range days {
				if c.trims {
					require.NoError(w, w.log("a").Trim(w.Context(), must(w.log("a").Tail(w.Context()))))
				}
				w.collect()
				for range 8 {
					_, _ = random.Read(data) // it never fails
					must(writer.Append(w.Context(), data))
				}
				w.clock = w.clock.Add(day)
				run(with, &requestsWith, 0)
				run(without, &requestsWithout, backup.KeepNone)
			}
			require.NoError(w, writer.Close())
			require.Len(w, w.times(), 8)
			t.Logf("%s: %d bytes and %d requests a run; without a history %d and %d",
				name, bytesIn(with), requestsWith.Load()/days, bytesIn(without), requestsWithout.Load()/days)
			require.LessOrEqual(w, float64(bytesIn(with)), c.mostBytes*float64(bytesIn(without)), name)
			require.LessOrEqual(w, float64(requestsWith.Load()), 1.2*float64(requestsWithout.Load()), name)
		})
	}
}
