package cluster

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestMigrationKeepsTheOperatorsChoiceOfNoTrash(t *testing.T) {
	for from, window := range map[uint64]time.Duration{fsm.LevelTrash - 1: 24 * time.Hour, fsm.LevelTrash: 0} {
		m, err := Open(t.Context(), Config{Bucket: newBucket()})
		require.NoError(t, err)
		m.machine.replace(stateAtLevel(t, from, m.ClusterID()))

		require.NoError(t, migrate(t.Context(), m))
		m.View(func(s *fsm.State) {
			require.Equal(t, fsm.LevelServed, s.Cluster().Feature)
			require.Equal(t, fragment.Micros(window.Microseconds()), s.TrashWindow())
		})
		require.NoError(t, m.Close())
	}
}

func stateAtLevel(t *testing.T, level uint64, id fragment.ClusterID, commands ...*fsmpb.Command) *fsm.State {
	t.Helper()
	s := fsm.New()
	for i, c := range append([]*fsmpb.Command{fsm.NewInitCluster(id, level)}, commands...) {
		r, err := s.Apply(uint64(i+1), c)
		require.NoError(t, err)
		require.NoError(t, r.Err)
	}
	return s
}

func TestRemovalBeforeTheMigrationLeavesAMajorityOfJournals(t *testing.T) {
	names := []string{"a", "b", "c"}
	var commands []*fsmpb.Command
	for _, name := range names {
		commands = append(commands, fsm.NewRegisterBoot(fsm.Node{Identity: name, Name: name, Boot: 1, Feature: 7}))
	}
	commands = append(commands, fsm.NewGrantChain("a", 1, fsm.Grant{Window: 4, Journals: names}))
	m := newMember(Config{TTL: TTLDefault, Renew: time.Second, Logger: discard()})

	m.machine.replace(stateAtLevel(t, 7, fragment.ClusterID{1}, commands...))
	require.NoError(t, m.sealJournaled(t.Context(), "c"))

	m.machine.replace(stateAtLevel(t, 7, fragment.ClusterID{1}, append(commands, fsm.NewRemoveNode("c"))...))
	err := m.sealJournaled(t.Context(), "b")
	require.ErrorAs(t, err, new(*MemberError))
	require.ErrorContains(t, err, "chain 1 cannot be sealed")
}
