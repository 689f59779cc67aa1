package positions

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/api"
)

// recoveredEnd is the LSN that the log's first entry after the recovery gets.
const recoveredEnd fragment.LSN = 10

// world is a cluster with one log, which a recovery has ended at recoveredEnd.
type world struct {
	*testing.T
	Cluster
	state      *fsm.State
	log        fragment.LogID
	attachment fragment.Attachment
}

func newWorld(t *testing.T) *world {
	w := &world{T: t, state: fsm.New()}
	w.View = func(f func(*fsm.State)) { f(w.state) }
	w.Confirm = func(context.Context) error { return nil }
	w.tailIs(recoveredEnd, nil)
	w.apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	w.apply(fsm.NewRegisterBoot(fsm.Node{Identity: "a", Name: "a", Boot: 1, Feature: fsm.FeatureLevel}))
	w.apply(fsm.NewSetTrashWindow(fragment.Micros(time.Hour.Microseconds())))
	w.log = w.apply(fsm.NewCreateLog("orders", fsm.LogConfig{EntryBytesMax: 1}, 0)).Log.ID
	epoch := w.attach(1)
	w.apply(fsm.NewDetach(w.log, w.attachment, recoveredEnd))
	w.apply(fsm.NewNextIncarnation(1, epoch, w.log, w.attachment, []string{"a"}, "a"))
	return w
}

func (w *world) apply(c *fsmpb.Command) fsm.Result {
	w.Helper()
	r, err := w.state.Apply(w.state.AppliedIndex()+1, c)
	require.NoError(w, errors.Join(err, r.Err))
	return r
}

// attach continues the log on a new chain.
func (w *world) attach(first fragment.LSN) fragment.Epoch {
	epoch := w.apply(fsm.NewGrantChain("a", 1, fsm.Grant{Window: 8})).Epoch
	w.attachment = w.apply(fsm.NewAttach(w.log, epoch, first, w.attachment, false)).Attachment
	return epoch
}

func (w *world) tailIs(tail fragment.LSN, err error) {
	w.Tail = func(context.Context, fragment.LogID, api.Level) (fragment.LSN, time.Duration, error) {
		return tail, 0, err
	}
}

func TestFindOnlyARecoveryAfterTheEntry(t *testing.T) {
	w := newWorld(t)
	w.attach(recoveredEnd)
	found := func(h History, lsn fragment.LSN) bool {
		r, err := Find(t.Context(), w.Cluster, h, w.log, lsn)
		require.NoError(t, err)
		return r != nil
	}
	require.True(t, found(History{1, 2}, recoveredEnd-1))
	require.False(t, found(History{1, 2}, recoveredEnd))
	require.False(t, found(History{1, 1}, recoveredEnd-1), "a conversion loses nothing")
}

func TestLimitIsTheEndThatTheRecoveryLeft(t *testing.T) {
	for name, prepare := range map[string]func(*world){
		"the log has not gone on": func(*world) {},
		"the log has gone on": func(w *world) {
			w.attach(recoveredEnd)
			w.tailIs(50, nil)
		},
		"this node learns late that the log has gone on": func(w *world) {
			w.tailIs(50, nil)
			w.Confirm = func(context.Context) error {
				w.attach(recoveredEnd)
				return nil
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			prepare(w)
			r := After(w.Cluster, 1)
			for lsn, want := range map[fragment.LSN]fragment.LSN{3: 3, recoveredEnd: recoveredEnd, 20: recoveredEnd} {
				got, err := r.Limit(t.Context(), w.log, lsn)
				require.NoError(t, err)
				require.Equal(t, want, got)
			}
		})
	}
}

func TestLimitNeedsTheTailOfALogThatHasNotGoneOn(t *testing.T) {
	w := newWorld(t)
	w.tailIs(0, api.ErrUnavailable)
	_, err := After(w.Cluster, 1).Limit(t.Context(), w.log, 20)
	require.ErrorIs(t, err, api.ErrUnavailable)
}

func TestCheckRefusesAPositionThatWouldSkipNewEntries(t *testing.T) {
	w := newWorld(t)
	w.attach(recoveredEnd)
	r := After(w.Cluster, 1)
	require.NoError(t, r.Check(t.Context(), w.log, recoveredEnd))
	require.Equal(t, &api.BeyondTailError{LSN: recoveredEnd + 1, Tail: recoveredEnd, Restored: true}, r.Check(t.Context(), w.log, recoveredEnd+1))
}

func TestLimitInTrash(t *testing.T) {
	w := newWorld(t)
	w.attach(recoveredEnd)
	r := After(w.Cluster, 1)
	require.EqualValues(t, 20, r.LimitInTrash(w.log, 20), "the log is not in the trash")

	deletion := fsm.NewDeleteLog(w.log)
	fsm.KeepInTrash(deletion, &fsmpb.KeepInTrash{TimeMicros: 1, Tails: []uint64{50}})
	w.apply(deletion)
	require.Equal(t, recoveredEnd, r.LimitInTrash(w.log, 20))
}
