package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// An old member would stop at a command that it does not know.
func TestOnlyCommandsOfTheFirstReleaseAreProposedBesideAnOldMember(t *testing.T) {
	s := New()
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, 1))
	mustApply(t, s, NewRegisterBoot(Node{Identity: "old", Name: "old", Boot: 1, Feature: LevelServed - 1}))
	proposable := func() (names []string) {
		fields := (&fsmpb.Command{}).ProtoReflect().Descriptor().Fields()
		for i := range fields.Len() {
			c := new(fsmpb.Command)
			c.ProtoReflect().Mutable(fields.Get(i))
			if err := s.Proposable(c); err != nil {
				require.Equal(t, &LevelError{Need: LevelServed, Have: 1}, err)
			} else {
				names = append(names, string(fields.Get(i).Name()))
			}
		}
		return names
	}
	first := []string{"init_cluster", "register_boot", "remove_node", "begin_seal", "set_feature"}
	require.ElementsMatch(t, first, proposable())

	mustApply(t, s, NewRemoveNode("old"))
	require.ElementsMatch(t, append(first, "set_trash_window"), proposable())

	mustApply(t, s, NewSetFeature(1, LevelServed))
	require.NoError(t, s.Proposable(NewDeleteLog(1)))
}
