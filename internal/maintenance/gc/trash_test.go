package gc

import (
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/maintenance/gc/chaintest"
	"github.com/wpd-io/wpd/internal/maintenance/gc/reserve"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

const day = 24 * time.Hour

// withTrash returns a service on a sealed chain of logs that each have a large fragment, and a window of a day.
func withTrash(t *testing.T, count int, c Config) (w *chaintest.World, s *Service, logs []fragment.LogID) {
	w = chaintest.New(t)
	w.Must(fsm.NewSetTrashWindow(fragment.Micros(day.Microseconds())))
	for range count {
		log := w.Log(fsm.LogConfig{})
		w.Fragments(1, 1<<20, log)
		logs = append(logs, log)
	}
	w.Seal()
	_, wrapped := reserve.Wrap(w.Store, reserve.Config{})
	c.Store, c.Meta, c.Interval = wrapped.FailFast(), w, interval
	return w, New(c), logs
}

func deleteToTrash(w *chaintest.World, logs ...fragment.LogID) {
	for _, log := range logs {
		c := fsm.NewDeleteLog(log)
		fsm.KeepInTrash(c, &fsmpb.KeepInTrash{TimeMicros: time.Now().UnixMicro()})
		w.Must(c)
	}
}

func logsInTrash(s *Service) (logs []fragment.LogID) {
	for _, item := range s.trashItems() {
		logs = append(logs, item.Logs[0].ID)
	}
	return logs
}

func TestTrashExpires(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, logs := withTrash(t, 4, Config{})
		runInBackground(t, s)
		deleteToTrash(w, logs[0])
		time.Sleep(day / 2)
		deleteToTrash(w, logs[1])
		time.Sleep(3 * interval)

		requests, changed := allRequests(w), w.Changed()
		time.Sleep(day/2 - 4*interval)
		require.Equal(t, requests, allRequests(w), "items that wait cost no request")
		require.Equal(t, changed, w.Changed(), "and no command")
		require.Equal(t, 4, fragmentsLeft(w))

		time.Sleep(4 * interval)
		require.Equal(t, logs[1:2], logsInTrash(s))
		require.Equal(t, 3, fragmentsLeft(w), "the compaction looks at the chain again")

		require.NoError(t, s.SetPaused(t.Context(), true))
		time.Sleep(2 * day)
		require.Equal(t, logs[1:2], logsInTrash(s))
		require.NoError(t, s.SetPaused(t.Context(), false))

		deleteToTrash(w, logs[2])
		w.Must(fsm.NewSetTrashWindow(0))
		time.Sleep(3 * interval)
		require.Empty(t, logsInTrash(s))
		require.Equal(t, 1, fragmentsLeft(w))
		w.RequireWhole()
	})
}

func TestOnlyEmptyTrashPurgesEarly(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, s, logs := withTrash(t, 3, Config{})
		_, err := s.Collect(t.Context(), logservice.Cycle{}) // the logs are dated in 1970, so the first cycle meets a gap
		require.NoError(t, err)
		deleteToTrash(w, logs[0])
		time.Sleep(day)
		deleteToTrash(w, logs[1])
		r, err := s.Collect(t.Context(), logservice.EmptyingCycle)
		require.NoError(t, err)
		require.EqualValues(t, 1, r.PurgedItems)

		require.NoError(t, s.SetPaused(t.Context(), true))
		_, err = s.EmptyTrash(t.Context(), logservice.EmptyingCycle)
		require.ErrorIs(t, err, api.ErrGCPaused)
		require.NoError(t, s.SetPaused(t.Context(), false))
		_, err = s.EmptyTrash(t.Context(), logservice.Cycle{})
		require.NoError(t, err)
		require.Equal(t, logs[1:2], logsInTrash(s))

		purged, err := s.EmptyTrash(t.Context(), logservice.EmptyingCycle)
		require.NoError(t, err)
		require.EqualValues(t, 1, purged)
	})
}

// diskOfFragments is full while the chain has more than so many fragments.
type diskOfFragments struct {
	w         *chaintest.World
	most      int
	shortfall atomic.Int64
}

var errDiskFull = errors.New("the disk is full")

func (d *diskOfFragments) Full() error {
	if fragmentsLeft(d.w) > d.most {
		return errDiskFull
	}
	return nil
}

func (*diskOfFragments) NearlyFull() bool { return false }
func (*diskOfFragments) Stalled() error   { return nil }
func (*diskOfFragments) Spare() int64     { return math.MaxInt32 }
func (*diskOfFragments) Headroom() int64  { return math.MaxInt32 }

func (d *diskOfFragments) Shortfall() int64 { return d.shortfall.Load() }

func (*diskOfFragments) LendToPacks() func() { return func() {} }

func TestFullDiskPurgesTheOldestItems(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := &diskOfFragments{most: 2}
		w, s, logs := withTrash(t, 5, Config{Space: disk})
		disk.w = w
		deleteToTrash(w, logs...)

		_, err := s.Collect(t.Context(), logservice.Cycle{})
		require.ErrorIs(t, err, errDiskFull)
		refuse := w.Faults.Add(blobtest.Fault{Kind: blobtest.Create, Before: blobtest.ErrFault})
		_, err = s.Collect(t.Context(), logservice.EmptyingCycle)
		require.ErrorContains(t, err, blobtest.ErrFault.Error())
		require.Equal(t, logs, logsInTrash(s), "a purge that can free nothing is not made")
		refuse.Remove()

		runInBackground(t, s)
		time.Sleep(interval / 2)
		require.NoError(t, disk.Full())
		require.Equal(t, logs[3:], logsInTrash(s))
	})
}

// The item of a trim keeps what its log releases later, so the log's own trims free nothing.
func TestFullDiskPurgesTheItemOfALivingLog(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := &diskOfFragments{most: 1}
		w, s, logs := withTrash(t, 3, Config{Space: disk})
		disk.w = w
		for _, log := range logs {
			trim := fsm.NewTrim(log, w.Tail(log), w.Tail(log))
			fsm.KeepInTrash(trim, &fsmpb.KeepInTrash{TimeMicros: time.Now().UnixMicro()})
			w.Must(trim)
		}
		oldest := s.trashItems()[0]
		w.Must(fsm.NewRestoreTrash(oldest.ID, "unfinished", 1, "", []*fsmpb.ForkLog{{At: uint64(w.Tail(logs[0]))}}))
		require.Error(t, disk.Full())

		runInBackground(t, s)
		time.Sleep(interval / 2)
		require.NoError(t, disk.Full())
		require.Equal(t, logs[:1], logsInTrash(s), "the item of an unfinished restore goes last")
	})
}
