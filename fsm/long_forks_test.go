package fsm

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestLongLogIsForkedAndRestoredFromItsLevelOn(t *testing.T) {
	const extents = SharedExtentsMax + 1
	s := New()
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, LevelLongForks-1))
	mustApply(t, s, NewRegisterBoot(Node{Identity: "n", Name: "n", Boot: 1, Feature: LevelLongForks}))
	mustApply(t, s, NewSetTrashWindow(1))
	mustApply(t, s, NewGrantChain("n", 1, Grant{Window: 1}))
	config := LogConfig{EntryBytesMax: 1}
	mustApply(t, s, NewCreateLog("a", config, 1))
	var last fragment.Attachment
	for lsn := range fragment.LSN(extents) {
		last = mustApply(t, s, NewAttach(1, 1, lsn+1, last, false)).Attachment
		mustApply(t, s, NewDetach(1, last, lsn+2))
	}
	trim := NewTrim(1, 2, 2)
	KeepInTrash(trim, &fsmpb.KeepInTrash{TimeMicros: 1})
	item := mustApply(t, s, trim).Trash.Kept
	last = mustApply(t, s, NewAttach(1, 1, extents+1, last, false)).Attachment
	mustApply(t, s, NewDetach(1, last, extents+2))

	commands := []*fsmpb.Command{
		NewForkLog(NewCreateLog("fork", config, 1).GetCreateLog(), 1, extents+2, 1),
		NewRestoreTrash(item.ID, "restored", 1, "", []*fsmpb.ForkLog{{At: extents + 1}}),
	}
	for _, c := range commands {
		refused, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.ErrorContains(t, refused.Err, "wpd cluster upgrade", "a released node refuses it")
	}
	mustApply(t, s, NewSetFeature(LevelLongForks-1, LevelLongForks))
	for _, c := range commands {
		require.Len(t, mustApply(t, s, c).Log.Shared(), extents)
	}
	loaded, err := Restore(bytes.NewReader(snapshotOf(t, s)), nil)
	require.NoError(t, err)
	require.NoError(t, loaded.Check())
	loaded.cluster.Feature = LevelLongForks - 1
	require.ErrorContains(t, loaded.Check(), "needs feature level 7")
}
