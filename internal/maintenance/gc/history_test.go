package gc

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// manyLogs give a cut more rows than a compaction rewrites for a small one.
const manyLogs = 520

func createLogs(w *chaintest.World) (logs []fragment.LogID) {
	for range manyLogs {
		logs = append(logs, w.Log(fsm.LogConfig{}))
	}
	return logs
}

// requireReadable reads some of the logs, because reading all takes seconds.
func requireReadable(t *testing.T, w *chaintest.World, logs []fragment.LogID) {
	for _, i := range []int{0, 1, 2, 3, manyLogs - 1} {
		_, lost, _ := w.Read(logs[i])
		require.Empty(t, lost)
	}
}

// freeAll is a whole cycle without the request for cuts, which a World does not serve.
func freeAll(t *testing.T, s *Service, eager bool) {
	var r Report
	require.NoError(t, s.compact(t.Context(), &r, eager, func(*fsm.Chain) bool { return true }))
	require.NoError(t, s.checkpoint(t.Context()))
	require.NoError(t, s.collect(t.Context(), &r, eager))
}

// One record is added to one chain of N cuts, and to one of 4N. The first gc run also merges the packs that the
// background has left, so it is measured without merges.
func TestCycleFollowsTheChange(t *testing.T) {
	for name, cycle := range map[string]struct{ eager, eagerBefore, noMerges bool }{
		"background":    {},
		"first gc run":  {eager: true, noMerges: true},
		"second gc run": {eager: true, eagerBefore: true},
	} {
		t.Run(name, func(t *testing.T) {
			defer func(old compaction.Tiers) { compaction.Limits = old }(compaction.Limits)
			if cycle.noMerges {
				compaction.Limits.MergeRows = 0
			}
			cost := func(cuts int) (c chaintest.Cost) {
				bubble.Test(t, func(t *testing.T) {
					w := chaintest.New(t)
					meter := &chaintest.Meter{Raw: w.Mem}
					s := New(Config{Store: blobstore.New(meter, blobstore.Options{}), Meta: w, Interval: interval})
					logs := createLogs(w)
					write := func(logs ...fragment.LogID) {
						w.Fragments(1, 10, logs...)
						w.Cut()
					}
					for range cuts {
						write(logs...)
						freeAll(t, s, false)
					}
					for range 3 { // until the last cut of the history is compacted
						write(logs[0])
						freeAll(t, s, cycle.eagerBefore)
					}
					write(logs[0])
					c = meter.During(func() { freeAll(t, s, cycle.eager) })
					requireReadable(t, w, logs)
				})
				return c
			}
			young, old := cost(4), cost(16)
			t.Logf("4 cuts: %+v; 16 cuts: %+v", young, old)
			require.LessOrEqual(t, float64(old.Requests), 1.05*float64(young.Requests))
			require.LessOrEqual(t, float64(old.Bytes), 1.05*float64(young.Bytes))
		})
	}
}

// A service that looks only at what has changed leaves nothing for one that looks at everything.
func TestChangesShowAllWork(t *testing.T) {
	defer func(old indexstore.Sizes) { indexstore.Limits = old }(indexstore.Limits)
	indexstore.Limits = indexstore.Sizes{Whole: 8 << 10, Block: 4 << 10, RowPart: 16 << 10, StatePart: 8 << 10}
	for seed := range uint64(testenv.Pick(2, 20)) {
		bubble.Test(t, func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			w := chaintest.New(t)
			s := New(Config{Store: w.Store, Meta: w, Interval: interval})
			logs := createLogs(w)
			mostCuts := 0
			const steps = 16
			for step := range steps {
				switch {
				case step < 3 || r.IntN(8) == 0:
					w.Fragments(1, 10, logs...)
				default:
					w.Fragments(1, 100<<10, logs[r.IntN(3)])
				}
				w.Cut()
				if step == steps-1 {
					w.Seal()
				}
				// The first logs fill whole packs, so that their trims make work in old cuts.
				switch i := r.IntN(3); r.IntN(4) {
				case 0:
					w.Trim(logs[i], 1+fragment.LSN(r.Uint64N(uint64(w.Tail(logs[i])))))
				case 1:
					for _, id := range logs[3:300] {
						w.Trim(id, min(w.Tail(id), fragment.LSN(1+step/4)))
					}
				}
				if r.IntN(6) == 0 {
					s = New(s.cfg) // a new leader
				}
				for version := ^uint64(0); version != w.Chain().Compaction.Version; {
					version = w.Chain().Compaction.Version
					freeAll(t, s, false)
				}
				mostCuts = max(mostCuts, len(w.Chain().Cuts))

				state, err := s.state(t.Context())
				require.NoError(t, err)
				for o, err := range collect.Garbage(t.Context(), w.Store, state) {
					require.NoError(t, err)
					require.Equal(t, collect.OldCheckpoint, o.Reason, "seed %d, step %d: %s", seed, step, o.Key)
				}
				stats, err := compaction.New(compaction.Config{Store: w.Store, Meta: w}).Chain(t.Context(), chaintest.Epoch, false)
				require.NoError(t, err)
				require.Zero(t, stats.Jobs, "seed %d, step %d", seed, step)
				time.Sleep(time.Minute)
			}
			require.Greater(t, mostCuts, 2, "no compacted cut stayed apart")
			requireReadable(t, w, logs)
		})
	}
}
