package compaction_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
)

func setLimits(t *testing.T, change func(*compaction.Tiers)) {
	old := compaction.Limits
	t.Cleanup(func() { compaction.Limits = old })
	change(&compaction.Limits)
}

// promptCompactor compacts each cut as soon as another follows it.
func promptCompactor(w *chaintest.World) *compaction.Compactor {
	return compaction.New(compaction.Config{Store: w.Store, Meta: w})
}

// trickle makes so many cuts with write, and compacts the chain after each.
func trickle(t *testing.T, w *chaintest.World, c *compaction.Compactor, cuts int, write func()) (total compaction.Stats) {
	t.Helper()
	for range cuts {
		write()
		w.Cut()
		stats, err := c.Chain(t.Context(), epoch, false)
		require.NoError(t, err)
		total.Add(stats)
	}
	return total
}

// unmerged returns a sealed chain with five sorted runs of ten logs.
func unmerged(t *testing.T) (w *chaintest.World, logs []fragment.LogID) {
	w = chaintest.New(t)
	logs = w.Logs(10)
	stats := trickle(t, w, promptCompactor(w), 5, func() { w.Fragments(2, 100, logs...) })
	require.Zero(t, stats.Merges)
	w.Seal()
	sweep(t, w)
	return w, logs
}

func packKeys(w *chaintest.World) []string {
	var cutIndexes []string
	for _, cut := range w.Chain().Cuts {
		if _, id, err := fragment.ParsePackKey(cut.Index.Key); err == nil {
			keys := fragment.CompactedIndexKeys(epoch, id.Job)
			cutIndexes = append(cutIndexes, keys[:]...)
		}
	}
	return slices.DeleteFunc(w.Mem.Keys("packs/"), func(key string) bool { return slices.Contains(cutIndexes, key) })
}

// Both a log's slices and the copies of its entries grow with the logarithm of its history.
func TestTiersBoundSlicesAndCopies(t *testing.T) {
	w := chaintest.New(t)
	logs := w.Logs(10)
	c := promptCompactor(w)
	const cuts = 150
	stats := trickle(t, w, c, cuts, func() { w.Fragments(1, 100, logs...) })
	sweep(t, w)
	w.RequireWhole()

	batches, _, visited := w.Read(logs[0])
	require.LessOrEqual(t, visited, 2+2+5+1, "149 = 2 × 64 + 2 × 8 + 5, and the last cut")
	stored := uint64(cuts * len(logs) * batches[0].Len())
	require.Greater(t, stats.ReadBytes, 2*stored)
	require.LessOrEqual(t, stats.ReadBytes, 3*stored, "the copies of an entry")

	require.Zero(t, pass(t, w, c, false).Jobs)
	require.Positive(t, pass(t, w, c, true).Merges, "an operator's cycle waits for no further cuts")
	_, _, visited = w.Read(logs[0])
	require.Equal(t, 2, visited)
}

func TestSealedChainIsMergedOnce(t *testing.T) {
	w, logs := unmerged(t)
	require.EqualValues(t, 1, pass(t, w, promptCompactor(w), false).Merges, "by a process that has not seen the chain")
	require.Len(t, packKeys(w), 1)
	_, _, visited := w.Read(logs[3])
	require.Equal(t, 1, visited)
	require.Zero(t, pass(t, w, promptCompactor(w), true).Jobs)
}

func TestLargeSlicesAreNeverMerged(t *testing.T) {
	w := chaintest.New(t)
	small, large := w.Log(fsm.LogConfig{}), w.Log(fsm.LogConfig{})
	const cuts, size = 10, 150 << 10
	stats := trickle(t, w, promptCompactor(w), cuts, func() {
		for range 2 {
			w.Append(small, 1, 100)
			w.Fragments(1, size, large)
		}
	})
	require.EqualValues(t, 1, stats.Merges)
	require.Less(t, stats.WrittenBytes, uint64(cuts*2*size), "the large log is copied once")
	sweep(t, w)
	w.RequireWhole()
}

func TestPacksThatExpireSoonAreNotMerged(t *testing.T) {
	w := chaintest.New(t)
	a := w.Log(fsm.LogConfig{RetentionAge: 3600e6})
	require.Zero(t, trickle(t, w, promptCompactor(w), 12, func() { w.Fragments(1, 100, a) }).Merges)
}

// A merge frees nothing, so it neither takes the last space nor makes a cycle report that space is short.
func TestMergeWaitsForSpace(t *testing.T) {
	w, _ := unmerged(t)
	c := promptCompactor(w)
	c.Allow(10_000) // for the last cut, and not for all five
	require.Zero(t, pass(t, w, c, true).Merges)
	require.False(t, c.HeldBack())
	c = promptCompactor(w)
	c.Limit(1 << 30)
	require.Zero(t, pass(t, w, c, true).Merges)
}

// A merge needs no scratch space, and reads each byte once.
func TestMergeStreamsItsPacks(t *testing.T) {
	const window = 4000
	setLimits(t, func(l *compaction.Tiers) { l.WindowBytes = window })
	w, _ := unmerged(t)
	var mu sync.Mutex
	var longest, total int64
	w.Faults.Hook(func(_ context.Context, op blobtest.Op) error {
		mu.Lock()
		defer mu.Unlock()
		isSlices := op.Kind == blobtest.Read && strings.HasPrefix(op.Key, "packs/") && op.Offset > 0 && op.Length > 1
		if isSlices {
			longest = max(longest, op.Length)
			total += op.Length
		}
		return nil
	})
	stats, err := promptCompactor(w).Chain(t.Context(), epoch, false)
	w.Faults.Hook(nil)
	require.NoError(t, err)
	require.EqualValues(t, 1, stats.Merges)
	sweep(t, w)
	w.RequireWhole()
	require.Less(t, longest, int64(window/4))
	require.Greater(t, total, int64(4*window))
	require.Less(t, total, int64(w.Bytes("packs/")))
}

func TestMergeRowsAreBounded(t *testing.T) {
	setLimits(t, func(l *compaction.Tiers) { l.MergeRows = 30 })
	w, _ := unmerged(t)
	require.Zero(t, pass(t, w, promptCompactor(w), true).Merges)
}

func TestMergeLeavesADamagedPack(t *testing.T) {
	setLimits(t, func(l *compaction.Tiers) { l.WindowBytes = 4000 })
	w, logs := unmerged(t)
	key := packKeys(w)[1]
	whole, _ := w.Mem.Object(key)
	damaged := bytes.Clone(whole)
	damaged[fragment.HeadLen+3500] ^= 1 // in a slice that only a later window reads
	w.Mem.Put(key, damaged)

	var said strings.Builder
	c := compaction.New(compaction.Config{Store: w.Store, Meta: w, Logger: slog.New(slog.NewTextHandler(&said, nil))})
	stats, err := c.Chain(t.Context(), epoch, false)
	require.NoError(t, err)
	require.EqualValues(t, 1, stats.Merges, "of the other packs")
	require.Contains(t, said.String(), key)
	require.True(t, w.Chain().Compaction.Job.IsZero())
	sweep(t, w)
	require.Len(t, packKeys(w), 2)
	lost := 0
	for _, id := range logs {
		_, damage, _ := w.Read(id)
		lost += len(damage)
	}
	require.Equal(t, 1, lost)

	w.Mem.Put(key, whole)
	require.Zero(t, pass(t, w, c, false).Jobs)
}

// Packs that stay damaged must not make every pass copy the others again.
func TestMergeOfMostlyLostPacksEnds(t *testing.T) {
	w, _ := unmerged(t)
	for _, key := range packKeys(w) {
		require.True(t, w.Mem.Lose(key))
	}
	c := promptCompactor(w)
	for round := range 3 {
		stats, err := c.Chain(t.Context(), epoch, true)
		require.NoError(t, err)
		require.Zero(t, stats.Merges)
		require.Equal(t, round == 0, stats.WrittenBytes > 0)
	}
}

func TestPauseStopsAMerge(t *testing.T) {
	setLimits(t, func(l *compaction.Tiers) { l.WindowBytes = 4000 })
	w, _ := unmerged(t)
	c := promptCompactor(w)
	c.LimitMerges(0)
	require.Zero(t, pass(t, w, c, false).Merges)

	c.Allow(math.MaxInt64)
	var pause sync.Once
	w.Faults.Hook(func(_ context.Context, op blobtest.Op) error {
		if op.Kind == blobtest.Read && op.Offset > 0 {
			pause.Do(func() { w.Must(fsm.NewPauseCollection(true)) })
		}
		return nil
	})
	stats, err := c.Chain(t.Context(), epoch, false)
	w.Faults.Hook(nil)
	require.NoError(t, err)
	require.Positive(t, stats.ReadBytes, "it had begun")
	require.Zero(t, stats.WrittenBytes)

	w.Must(fsm.NewPauseCollection(false))
	require.EqualValues(t, 1, pass(t, w, c, false).Merges)
}

func TestMergeDiesAtEveryStep(t *testing.T) {
	setLimits(t, func(l *compaction.Tiers) { l.WindowBytes = 8000 })
	for n, died := 1, true; died; n++ {
		w, logs := unmerged(t)
		w.Trim(logs[0], 4)
		ctx, kill := context.WithCancel(t.Context())
		reached := atStep(w, n, kill)
		stats, err := promptCompactor(w).Chain(ctx, epoch, false)
		kill()
		if died = reached(); !died {
			require.NoError(t, err)
			require.EqualValues(t, 1, stats.Merges)
		}
		sweep(t, w)
		w.RequireWhole()
		pass(t, w, promptCompactor(w), false)
		require.Len(t, w.Mem.Keys("packs/"), 3, "step %d: one pack, and the index twice", n)
	}
}

func TestRandomHistoriesWithMerges(t *testing.T) {
	setLimits(t, func(l *compaction.Tiers) {
		*l = compaction.Tiers{LooseFragments: 3, Growth: 3, Runs: 2, MergeRows: 40, WindowBytes: 1000}
	})
	var total compaction.Stats
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 1))
		w := chaintest.New(t)
		logs := append(w.Logs(5), w.Log(fsm.LogConfig{RetentionAge: 30 * 24 * 3600e6}))
		c := newCompactor(w)
		for range 30 {
			for range 1 + r.IntN(4) {
				w.Append(logs[r.IntN(len(logs))], 1+r.IntN(3), []int{0, 10, 100, 1000}[r.IntN(4)])
				w.Fragments(1, 10, logs[r.IntN(len(logs))])
			}
			w.Cut()
			switch i := r.IntN(len(logs)); r.IntN(12) {
			case 0:
				w.Must(fsm.NewDeleteLog(logs[i]))
				logs[i] = w.Log(fsm.LogConfig{})
			case 1, 2:
				w.Trim(logs[i], 1+fragment.LSN(r.Uint64N(uint64(w.Tail(logs[i])))))
			case 3:
				c = newCompactor(w)
			}
			total.Add(pass(t, w, c, r.IntN(8) == 0))
		}
	}
	require.Greater(t, total.Merges, uint64(20))
}

func TestManyFragmentsDoNotWait(t *testing.T) {
	setLimits(t, func(l *compaction.Tiers) { l.LooseFragments = 6 })
	for name, c := range map[string]struct {
		config    fsm.LogConfig
		strict    bool
		fragments int
		compacted bool
	}{
		"enough":               {fragments: 6, compacted: true},
		"too few":              {fragments: 5},
		"a delay that was set": {fragments: 6, strict: true},
		"about to be trimmed":  {fragments: 6, config: fsm.LogConfig{RetentionAge: 300e6}},
		"kept for an hour":     {fragments: 6, config: fsm.LogConfig{RetentionAge: 3600e6}, compacted: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := chaintest.New(t)
			a := w.Log(c.config)
			compactor := compaction.New(compaction.Config{Store: w.Store, Meta: w, Delay: time.Hour, StrictDelay: c.strict})
			stats := trickle(t, w, compactor, 2, func() { w.Fragments(c.fragments, 100, a) })
			require.Equal(t, c.compacted, stats.Jobs > 0)
		})
	}
}

// The store is asked only for the fragments that the cache lacks, or has with a wrong byte.
func TestRecentCopiesFromTheCache(t *testing.T) {
	w := chaintest.New(t)
	logs := w.Logs(2)
	for range 2 {
		w.Fragments(6, 100, logs...)
		w.Cut()
	}
	const evicted, spoilt = 2, 4
	cached := func(_ fragment.Epoch, n uint64, log fragment.LogID) []fragment.Batch {
		stored, _ := w.Mem.Object(fragment.ChainKey(epoch, n))
		f, err := fragment.Decode(bytes.Clone(stored))
		if err != nil || n == evicted {
			return nil
		}
		batches := f.Batches[slices.Index(logs, log)]
		if n == spoilt {
			batches[0].Bytes()[batches[0].Len()-1] ^= 1
		}
		return batches
	}
	var mu sync.Mutex
	var read []string
	w.Faults.Hook(func(_ context.Context, op blobtest.Op) error {
		mu.Lock()
		defer mu.Unlock()
		if op.Kind == blobtest.Read && strings.HasPrefix(op.Key, "chains/") {
			read = append(read, op.Key)
		}
		return nil
	})
	stats, err := compaction.New(compaction.Config{Store: w.Store, Meta: w, Cached: cached}).Recent(t.Context(), epoch)
	w.Faults.Hook(nil)
	require.NoError(t, err)
	require.EqualValues(t, 1, stats.Packs)
	require.ElementsMatch(t, []string{fragment.ChainKey(epoch, evicted), fragment.ChainKey(epoch, spoilt)}, read)
	sweep(t, w)
	require.Len(t, w.Mem.Keys("chains/"), 1+6, "the opening and the last cut")
	w.RequireWhole()
}

func TestSurveyForecastsMerges(t *testing.T) {
	w, _ := unmerged(t)
	var forecast []string
	survey := compaction.Survey{Store: w.Store, Merges: true, Damaged: func(err error) { t.Error(err) }}
	survey.Visit = func(f compaction.Forecast) error {
		if f.Fate != compaction.Kept {
			forecast = append(forecast, f.Key)
		}
		return nil
	}
	w.View(func(s *fsm.State) { survey.State = s.Freeze().Copy() })
	require.NoError(t, survey.Chain(t.Context(), w.Chain()))

	before := w.Mem.Keys("")
	require.EqualValues(t, 1, pass(t, w, promptCompactor(w), true).Merges)
	after := w.Mem.Keys("")
	require.ElementsMatch(t, slices.DeleteFunc(before, func(key string) bool { return slices.Contains(after, key) }), forecast)
}

// BenchmarkMergeMemory reports the peak heap of a merge of eight sorted runs. It follows the logs, and not the bytes.
func BenchmarkMergeMemory(b *testing.B) {
	for _, c := range []struct{ logs, entryBytes int }{{30_000, 100}, {30_000, 2000}, {60_000, 100}} {
		b.Run(fmt.Sprintf("%d logs, %d bytes", c.logs, c.entryBytes), func(b *testing.B) {
			for b.Loop() {
				w := chaintest.New(b)
				logs := w.Logs(c.logs)
				compactor := compaction.New(compaction.Config{Store: w.Store, Meta: w, Scratch: func() (string, int64) { return b.TempDir(), 1 << 30 }})
				runs := compaction.Limits.Runs
				compaction.Limits.Runs = math.MaxInt
				for range 9 {
					for some := range slices.Chunk(logs, 1000) {
						w.Fragments(1, c.entryBytes, some...)
					}
					w.Cut()
					_, err := compactor.Chain(b.Context(), epoch, false)
					require.NoError(b, err)
				}
				compaction.Limits.Runs = runs
				b.ReportMetric(float64(peakOfMerge(b, w))/(1<<20), "MiB")
			}
		})
	}
}

// peakOfMerge returns the most that a merge adds to the live heap at any create, without what the store keeps.
func peakOfMerge(b *testing.B, w *chaintest.World) (peak int64) {
	heap := func() int64 {
		runtime.GC()
		var m runtime.MemStats
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	others := heap()
	w.Faults.Hook(func(_ context.Context, op blobtest.Op) error {
		if op.Kind == blobtest.Create {
			peak = max(peak, heap()-others)
			for _, part := range op.Parts {
				others += int64(len(part))
			}
		}
		return nil
	})
	stats, err := promptCompactor(w).Chain(b.Context(), epoch, false)
	require.NoError(b, err)
	require.EqualValues(b, 1, stats.Merges)
	return peak
}
