package cluster

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/base"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

func committedState(t *testing.T, m *Member) *fsm.State {
	t.Helper()
	var b bytes.Buffer
	require.NoError(t, m.Snapshot(t.Context(), &b))
	s, err := fsm.Restore(&b, nil)
	require.NoError(t, err)
	return s
}

func mustPropose(t *testing.T, m *Member, c *fsmpb.Command) fsm.Result {
	t.Helper()
	r, err := m.Propose(t.Context(), c)
	require.NoError(t, err)
	return r
}

// TestRecoveryOfDivergedRaftLog: the raft log of a deposed leader goes further than the
// checkpoint, but the cluster committed another command at the checkpoint's index.
func TestRecoveryOfDivergedRaftLog(t *testing.T) {
	createLog := func(name string) *fsmpb.Command { return fsm.NewCreateLog(name, fsm.LogConfig{EntryBytesMax: 1}, 0) }
	for committed, want := range map[string]struct {
		base string
		logs []string
	}{
		"mine":   {base.Directory, []string{"later", "mine"}},
		"theirs": {base.Checkpoint, []string{"theirs"}},
	} {
		dir, b := t.TempDir(), newBucket()
		m := open(t, dir, b)
		state := committedState(t, m)
		mustPropose(t, m, createLog("mine"))
		_, err := state.Apply(m.Applied(), createLog(committed))
		require.NoError(t, err)
		_, err = checkpoint.Write(t.Context(), b, state)
		require.NoError(t, err)
		mustPropose(t, m, createLog("later"))
		require.NoError(t, m.Close())

		r, err := recoverIn(t, RecoveryConfig{Dir: dir, Bucket: b})
		require.NoError(t, err)
		require.Equal(t, want.base, r.Base, r.BaseReason)
		require.Equal(t, want.logs, logNames(open(t, dir, b)))
	}
}

// TestRecoveryConflictPausesCollection: a log that the bucket contradicts is made anew. It keeps
// its retention and its hold, also where the bucket tells of a later trim.
func TestRecoveryConflictPausesCollection(t *testing.T) {
	dir, b := t.TempDir(), newBucket()
	m := open(t, dir, b)
	config := fsm.LogConfig{EntryBytesMax: 1000, RetentionBytes: 1 << 20}
	id := mustPropose(t, m, fsm.NewCreateLog("a", config, 0)).Log.ID
	epoch := mustPropose(t, m, fsm.NewGrantChain(m.Identity(), m.Boot(), fsm.Grant{Window: 4})).Epoch
	attachment := mustPropose(t, m, fsm.NewAttach(id, epoch, 1, 0, false)).Attachment
	mustPropose(t, m, fsm.NewSetHold(id, "audit", 2))
	mustPropose(t, m, fsm.NewDetach(id, attachment, 5))
	require.NoError(t, m.Close())
	found := adopt.Found{
		Chains: []*offline.FoundChain{{Epoch: epoch, Incarnation: 1, Highest: 1, End: 9, Sealed: true, Stays: []offline.FoundStay{{
			Log: id, Attachment: attachment, Epoch: epoch, First: 1, End: 8, Attached: &fragment.Attached{Name: "a", Trim: 4},
		}}}},
		Seals: map[fragment.Epoch]fsm.Seal{epoch: {At: 9, Index: fragment.IndexRef{Key: "i", Size: 1}}},
	}
	r, err := OpenRecovery(t.Context(), RecoveryConfig{Dir: dir, Bucket: b})
	require.NoError(t, err)
	require.NoError(t, r.Begin(t.Context(), found))
	report, err := r.Finish(t.Context(), found)
	require.NoError(t, err)
	require.NoError(t, r.Close())
	require.Len(t, report.Conflicts, 1)
	require.True(t, report.CollectionPaused)

	written, _, err := checkpoint.Newest(t.Context(), b)
	require.NoError(t, err)
	for _, s := range []*fsm.State{written, committedState(t, open(t, dir, b))} {
		require.True(t, s.Collection().Paused)
		l, ok := s.Log(id)
		require.True(t, ok)
		require.Equal(t, config, l.Config)
		require.Equal(t, []api.Hold{{Name: "audit", From: 2}}, l.Holds)
		require.EqualValues(t, 2, l.First)
	}
}
