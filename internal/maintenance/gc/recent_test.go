package gc

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

const looseFragments = 6

// writing returns a running service on an open chain, after its first cycle. cut adds a cut of enough fragments,
// and gives the service the time to compact.
func writing(t *testing.T, c compaction.Config) (w *chaintest.World, cut func()) {
	old := compaction.Limits
	t.Cleanup(func() { compaction.Limits = old })
	compaction.Limits.LooseFragments = looseFragments

	w = chaintest.New(t)
	a := w.Log(fsm.LogConfig{})
	c.Delay = time.Hour
	runInBackground(t, New(Config{Store: w.Store, Meta: w, Interval: interval, Compaction: c}))
	time.Sleep(2 * firstCycle)
	return w, func() {
		w.Fragments(looseFragments, 100, a)
		w.Cut()
		time.Sleep(recentPause + 2*recentCheck)
	}
}

func looseCuts(w *chaintest.World) (n int) {
	for _, cut := range w.Chain().Cuts {
		if !cut.Compacted() {
			n++
		}
	}
	return n
}

func TestWriterCompactsBetweenCycles(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, cut := writing(t, compaction.Config{})
		checkpoints := w.Mem.Keys("checkpoints/")
		for range 5 {
			cut()
			require.Equal(t, 1, looseCuts(w))
		}
		require.Equal(t, checkpoints, w.Mem.Keys("checkpoints/"))
		require.Zero(t, w.Faults.Count(blobtest.Delete))
		w.RequireWhole()

		w.Must(fsm.NewPauseCollection(true))
		cut()
		require.Equal(t, 2, looseCuts(w))
		w.Must(fsm.NewPauseCollection(false))
		time.Sleep(2 * recentCheck)
		require.Equal(t, 1, looseCuts(w))
	})
}

func TestManyLogsAreCompactedLessOften(t *testing.T) {
	w := chaintest.New(t)
	r := &recentCompaction{Service: New(Config{Store: w.Store, Meta: w, Interval: interval})}
	require.Equal(t, recentPause, r.pause())
	w.Logs(20_000)
	require.Equal(t, 2*recentPause, r.pause())
}

func TestCutsThatWaitAreNotReadAfterEachCut(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, cut := writing(t, compaction.Config{StrictDelay: true})
		reads := w.Faults.Count(blobtest.Read)
		const cuts = 17
		for range cuts {
			cut()
		}
		require.Equal(t, cuts, looseCuts(w))
		require.LessOrEqual(t, w.Faults.Count(blobtest.Read)-reads, 2*cuts)
	})
}

func TestSweepDoesNotHoldUpCompaction(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, cut := writing(t, compaction.Config{})
		cut()
		cut()
		var waiting atomic.Int64
		w.Faults.Hook(func(ctx context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.Delete && strings.HasPrefix(op.Key, "chains/") {
				waiting.Add(1)
				defer waiting.Add(-1)
				<-ctx.Done()
			}
			return ctx.Err()
		})
		for deadline := time.Now().Add(3 * interval); waiting.Load() == 0; time.Sleep(time.Second) {
			require.True(t, time.Now().Before(deadline), "no sweep has begun")
		}
		cut()
		require.Equal(t, 1, looseCuts(w))
		require.Len(t, w.Mem.Keys("chains/"), 1+3*looseFragments, "the sweep still waits")
	})
}

// Otherwise processes that live for seconds would each begin the same merge, and none would end it.
func TestYoungProcessBeginsNoLargeMerge(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := chaintest.New(t)
		logs := w.Logs(15)
		first := compaction.New(compaction.Config{Store: w.Store, Meta: w})
		first.LimitMerges(0)
		for i := range 6 {
			w.Fragments(1, 200<<10, logs...)
			w.Cut()
			if i == 5 {
				w.Seal()
			}
			_, err := first.Chain(t.Context(), chaintest.Epoch, false)
			require.NoError(t, err)
		}
		s := New(Config{Store: w.Store, Meta: w, Interval: interval})
		cycle := func() compaction.Stats {
			var r Report
			require.NoError(t, s.inTurn(t.Context(), &r, s.background))
			return r.Compaction
		}
		s.CatchUp(t.Context())
		require.Zero(t, cycle().Packs)
		require.Less(t, w.Bytes("packs/"), 19<<20, "each entry is in one pack")

		time.Sleep(firstCycle)
		require.EqualValues(t, 1, cycle().Merges)
		w.RequireWhole()
	})
}
