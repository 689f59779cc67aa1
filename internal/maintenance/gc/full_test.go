package gc

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/logservice"
)

// The deletion comes before the nth command of a cycle that finds nothing to free.
func TestDeletionAtAnyMomentWakesTheCollector(t *testing.T) {
	for n, reached := int32(1), true; reached; n++ {
		bubble.Test(t, func(t *testing.T) {
			disk := &diskOfFragments{most: 1}
			w, s, logs := withTrash(t, 2, Config{Space: disk})
			disk.w = w
			_, err := s.Collect(t.Context(), logservice.EmptyingCycle)
			require.ErrorIs(t, err, errDiskFull)

			var commands atomic.Int32
			w.BeforePropose = func(*fsmpb.Command) error {
				if commands.Add(1) == n {
					w.Must(fsm.NewDeleteLog(logs[0]))
				}
				return nil
			}
			w.Must(fsm.NewSetTrashWindow(0)) // it is the first command, and begins a cycle
			runInBackground(t, s)
			time.Sleep(fullPause + 2*retryPatience)
			reached = commands.Load() >= n
			if !reached {
				require.Greater(t, n, int32(4), "the cycle has run")
				return
			}
			time.Sleep(2 * fullPause)
			require.NoError(t, disk.Full(), "command %d", n)
		})
	}
}

func TestCollectorRestsOnADiskThatStaysFull(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := &diskOfFragments{most: 1}
		w, s, _ := withTrash(t, 2, Config{Space: disk})
		disk.w = w
		runInBackground(t, s)
		time.Sleep(2 * firstCycle)
		requests := allRequests(w)
		time.Sleep(interval / 2)
		require.Equal(t, requests, allRequests(w))
		_, err := s.Status()
		require.ErrorIs(t, err, errDiskFull)
	})
}

// nearlyFullDisk takes appends, but is nearly full while diskOfFragments would be full.
type nearlyFullDisk struct {
	diskOfFragments
	headroom atomic.Int64
}

func (*nearlyFullDisk) Full() error        { return nil }
func (d *nearlyFullDisk) NearlyFull() bool { return d.diskOfFragments.Full() != nil }
func (d *nearlyFullDisk) Headroom() int64  { return d.headroom.Load() }

func TestTrashYieldsOnANearlyFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := &nearlyFullDisk{diskOfFragments: diskOfFragments{most: 2}}
		w, s, logs := withTrash(t, 5, Config{Space: disk})
		disk.w = w
		deleteToTrash(w, logs...)
		require.True(t, s.TrashYields())

		runInBackground(t, s)
		time.Sleep(2 * spaceCheck)
		require.Equal(t, logs[3:], logsInTrash(s))
		require.EqualValues(t, 3, testutil.ToFloat64(s.metrics.purgedEarly))
		require.False(t, s.TrashYields())
	})
}

func TestCyclesOnANearlyFullDiskFollowItsHeadroom(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := &nearlyFullDisk{}
		disk.headroom.Store(1 << 20)
		w, s, _ := withTrash(t, 1, Config{Space: disk})
		disk.w = w
		runInBackground(t, s)
		time.Sleep(fullPause)
		_, err := s.Status()
		require.NoError(t, err, "appends go on")

		w.Must(fsm.NewSetTrashWindow(0))
		disk.headroom.Store(600 << 10)
		time.Sleep(2 * fullPause)
		require.EqualValues(t, 1, testutil.ToFloat64(s.metrics.cycles))
		disk.headroom.Store(400 << 10)
		time.Sleep(2 * spaceCheck)
		require.EqualValues(t, 2, testutil.ToFloat64(s.metrics.cycles))
	})
}

func TestCollectorMayCopyBeforeTheNodeNoticesAFullDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		disk := &nearlyFullDisk{}
		_, s, _ := withTrash(t, 1, Config{Space: disk})
		require.Zero(t, s.spare())
		disk.shortfall.Store(1)
		require.Equal(t, disk.Spare(), s.spare())
	})
}
