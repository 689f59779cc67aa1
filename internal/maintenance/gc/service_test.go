package gc

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

const interval = 10 * time.Minute

// sealed returns a service on a sealed chain of 20 small fragments of one log.
func sealed(t *testing.T, c Config) (*chaintest.World, *Service, fragment.LogID) {
	w := chaintest.New(t)
	a := w.Log(fsm.LogConfig{})
	w.Fragments(20, 100, a)
	w.Seal()
	c.Store, c.Meta, c.Interval = w.Store, w, interval
	return w, New(c), a
}

func runInBackground(t *testing.T, s *Service) {
	var wg sync.WaitGroup
	for _, job := range s.Jobs() {
		wg.Go(new(jobs.Set).Add(t.Context(), job))
	}
	t.Cleanup(wg.Wait)
}

func allRequests(w *chaintest.World) (n int) {
	for _, k := range []blobtest.Kind{blobtest.Create, blobtest.Read, blobtest.List, blobtest.Delete} {
		n += w.Faults.Count(k)
	}
	return n
}

func fragmentsLeft(w *chaintest.World) int { return len(w.Mem.Keys("chains/")) - 2 }

func TestBackgroundFreesSpaceAndThenRests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, a := sealed(t, Config{})
		runInBackground(t, s)
		time.Sleep(interval / 2)
		require.Equal(t, 20, fragmentsLeft(w), "one checkpoint is no collection point yet")
		time.Sleep(interval)
		require.Zero(t, fragmentsLeft(w))
		w.RequireWhole()

		requests, changed := allRequests(w), w.Changed()
		time.Sleep(30 * 24 * time.Hour)
		require.Equal(t, requests, allRequests(w))
		require.Equal(t, changed, w.Changed(), "no command either")

		w.Must(fsm.NewDeleteLog(a))
		time.Sleep(2 * interval)
		require.True(t, w.Chain().Retired)
		require.Empty(t, w.Mem.Keys("packs/"))
		require.Len(t, w.Mem.Keys(fragment.IndexPrefix(checkpoint.GuardEpoch)), 2)
		require.Len(t, w.Mem.Keys("index/"), 2, "only the guard is left")
		require.Len(t, w.Mem.Keys(checkpoint.Prefix), 2)
		require.Len(t, w.Mem.Keys(checkpoint.PartsPrefix), 2)
	})
}

func TestPauseStopsASweep(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, a := sealed(t, Config{DeletesPerSec: 1})
		time.AfterFunc(4500*time.Millisecond, func() { w.Must(fsm.NewPauseCollection(true)) })
		r, err := s.Collect(t.Context(), logservice.Cycle{})
		require.ErrorIs(t, err, api.ErrGCPaused)
		require.EqualValues(t, 5, r.Deleted.Objects, "one per second")
		_, err = s.Collect(t.Context(), logservice.Cycle{})
		require.ErrorIs(t, err, api.ErrGCPaused)

		w.Trim(a, 15)
		runInBackground(t, s)
		time.Sleep(10 * interval)
		require.Equal(t, 15, fragmentsLeft(w))
		require.Len(t, w.Mem.Keys(checkpoint.Prefix), 3, "the trim is recorded, once")

		require.NoError(t, s.SetPaused(t.Context(), false))
		time.Sleep(2 * interval)
		require.Zero(t, fragmentsLeft(w))
		w.RequireWhole()
	})
}

// A recovery claims its incarnation while the collector lists the checkpoints.
func TestNothingIsDeletedOnceARecoveryHasBegun(t *testing.T) {
	w, s, _ := sealed(t, Config{})
	w.Faults.Hook(func(_ context.Context, op blobtest.Op) error {
		if op.Kind == blobtest.List && op.Key == checkpoint.Prefix {
			w.Mem.Put(fragment.IncarnationKey(2), []byte("{}"))
		}
		return nil
	})
	_, err := s.Collect(t.Context(), logservice.Cycle{})
	require.ErrorContains(t, err, fragment.IncarnationKey(2))
	require.Zero(t, w.Faults.Count(blobtest.Delete))
}

// A bucket that refuses deletes is reported, and the work is not forgotten.
func TestFailedSweepIsRepeated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, _ := sealed(t, Config{})
		refuse := w.Faults.Add(blobtest.Fault{Kind: blobtest.Delete, Before: blobtest.ErrFault, Match: func(op blobtest.Op) bool {
			return strings.HasPrefix(op.Key, "chains/")
		}})
		runInBackground(t, s)
		time.Sleep(3 * interval)
		_, err := s.Status()
		require.ErrorIs(t, err, blobtest.ErrFault)
		refuse.Remove()
		time.Sleep(interval)
		_, err = s.Status()
		require.NoError(t, err)
		require.Zero(t, fragmentsLeft(w))
	})
}
