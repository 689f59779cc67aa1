package fsm_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestARestoreKeepsItsGroups(t *testing.T) {
	s := fsm.New()
	apply := func(c *fsmpb.Command) error {
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, s.Check())
		return r.Err
	}
	item := func() *fsm.TrashItem { return slices.Collect(s.Trash())[0] }
	require.NoError(t, apply(fsm.NewInitCluster(fragment.ClusterID{1}, 6)))
	require.NoError(t, apply(fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 1, Feature: 7})))
	require.NoError(t, apply(fsm.NewSetTrashWindow(100)))
	require.NoError(t, apply(fsm.NewCreateLog("l", fsm.LogConfig{EntryBytesMax: 100}, 1)))
	require.NoError(t, apply(kept(fsm.NewDeleteLog(1), "ann")))
	restore := func(name string, patterns ...string) *fsmpb.Command {
		c := restoreAt(item(), name, 1)
		c.GetRestoreTrash().Groups = &fsmpb.GroupPatterns{Patterns: patterns}
		return c
	}
	require.NoError(t, apply(fsm.NewSetFeature(6, 7)))
	require.ErrorContains(t, apply(restore("a", slices.Repeat([]string{"g"}, 257)...)), "the limit is 256")

	stored := ""
	for i, patterns := range [][]string{{"app*", "billing"}, nil} {
		command := restore([]string{"a", "b"}[i], patterns...)
		require.NoError(t, apply(command))
		encoded, err := proto.Marshal(command)
		require.NoError(t, err)
		var snapshot bytes.Buffer
		require.NoError(t, s.Snapshot(&snapshot))
		stored += hex.EncodeToString(encoded) + "\n" + hex.EncodeToString(snapshot.Bytes()) + "\n"
		s, err = fsm.Restore(&snapshot, nil)
		require.NoError(t, err)
		groups := item().RestoredGroups
		require.Equal(t, patterns != nil, groups.Covers("app1"))
		require.Equal(t, patterns != nil, groups.Covers("billing"))
		require.False(t, groups.Covers("billing2"))
		require.NoError(t, apply(fsm.NewFinishRestore(item())))
		require.Nil(t, item().RestoredGroups)
	}
	golden, err := os.ReadFile("testdata/trash_groups.hex")
	require.NoError(t, err)
	require.Equal(t, string(golden), stored)
}
