package snapshots

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestUnfinishedForgetsCommittedAndDeletedSnapshots(t *testing.T) {
	s := fsm.New()
	apply := func(c *fsmpb.Command) *fsm.Log {
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, r.Err)
		return r.Log
	}
	apply(fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel))
	apply(fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 1, Feature: fsm.FeatureLevel}))
	apply(fsm.NewGrantChain("n", 1, fsm.Grant{Window: 1}))
	l := apply(fsm.NewCreateLog("l", fsm.LogConfig{EntryBytesMax: 100}, 1))
	apply(fsm.NewAttach(l.ID, 1, 1, 0, false))

	var u Unfinished
	first := apply(fsm.NewBeginSnapshot(l.ID, 0, 1, 2))
	require.Equal(t, []*fsm.Log{first}, u.list(s))
	second := apply(fsm.NewBeginSnapshot(l.ID, 0, 1, 3))
	require.ElementsMatch(t, []*fsm.Log{first, second}, u.list(s))

	snapshot := fsm.LogSnapshot{Data: first.ID, Next: 1, KeepFrom: 1, Bytes: 3, Chunks: 2, Checksum: 5, Time: 6}
	apply(fsm.NewCommitSnapshot(l.ID, 0, snapshot, 1, false))
	require.Equal(t, []*fsm.Log{second}, u.list(s))
	require.Equal(t, []*fsm.Log{second}, new(Unfinished).list(s))
	apply(fsm.NewDeleteLog(l.ID))
	require.Empty(t, u.list(s))
}
