package trash

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// world has a wall clock that can jump, and metadata whose last collection has just ended.
type world struct {
	t      *testing.T
	state  *fsm.State
	offset time.Duration
}

func newWorld(t *testing.T) *world {
	w := &world{t: t, state: fsm.New()}
	w.do(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	w.do(fsm.NewSetTrashWindow(fragment.Micros(day.Microseconds())))
	w.do(fsm.NewCollected(0, fragment.Micros(w.wall().UnixMicro()), 0, 0))
	return w
}

func (w *world) wall() time.Time { return time.Now().Round(0).Add(w.offset) }

func (w *world) do(c *fsmpb.Command) {
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	require.NoError(w.t, err)
	require.NoError(w.t, r.Err)
}

// requireGap also records the gap, as a cycle does.
func (w *world) requireGap(watch *GapWatch) {
	w.t.Helper()
	gap := watch.Look(w.state)
	require.True(w.t, gap.Recent)
	require.True(w.t, gap.Unrecorded)
	require.WithinDuration(w.t, w.wall(), time.UnixMicro(int64(gap.Time)), time.Minute)

	w.do(w.state.NewRestartTrashWindow(gap.Time))
	recorded := TimeGap{Time: gap.Time, Recent: true}
	require.Equal(w.t, recorded, watch.Look(w.state))
	require.Equal(w.t, recorded, newGapWatch(w.wall).Look(w.state), "another process")
}

func (w *world) requireNoGap(watch *GapWatch) {
	w.t.Helper()
	require.Zero(w.t, watch.Look(w.state))
}

func TestClockJumpsAheadAndBack(t *testing.T) {
	w := newWorld(t)
	watch := newGapWatch(w.wall)
	w.offset = time.Minute
	w.requireNoGap(watch)
	w.offset = year
	w.requireGap(watch)
	w.offset = 0
	w.requireGap(watch)
}

func TestOnlyALongPauseIsAGap(t *testing.T) {
	w := newWorld(t)
	w.offset = day
	w.requireNoGap(newGapWatch(w.wall))
	w.offset = 2 * day
	w.requireGap(newGapWatch(w.wall))
}

func TestGapWithinARestartedWindowDoesNotExtendIt(t *testing.T) {
	w := newWorld(t)
	watch := newGapWatch(w.wall)
	w.offset = time.Hour
	w.requireGap(watch)
	w.offset += time.Hour
	gap := watch.Look(w.state)
	require.True(t, gap.Recent)
	require.False(t, gap.Unrecorded)
}

func TestNoGapWhileTheTrashIsOff(t *testing.T) {
	w := newWorld(t)
	w.do(fsm.NewSetTrashWindow(0))
	w.offset = year
	w.requireNoGap(newGapWatch(w.wall))
}

func TestExpiryTimeStaysBeforeARecentGap(t *testing.T) {
	w := newWorld(t)
	expiryTime := func(watch *GapWatch) time.Time { return time.UnixMicro(int64(watch.ExpiryTime(w.state))) }
	stopped := w.wall()
	w.offset = year
	watch := newGapWatch(w.wall)
	w.requireGap(watch)
	require.WithinDuration(t, stopped, expiryTime(watch), time.Minute)
	require.Zero(t, newGapWatch(w.wall).ExpiryTime(w.state), "it does not know when the gap began")

	w.offset += aftermath + time.Minute
	require.WithinDuration(t, w.wall(), expiryTime(newGapWatch(w.wall)), time.Minute)
}
