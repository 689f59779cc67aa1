package router

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// fixedMeta is metadata that do not change, with the ages of the nodes' renewals.
type fixedMeta struct {
	Meta
	state *fsm.State
	ages  map[string]time.Duration
}

func (m fixedMeta) View(f func(*fsm.State)) { f(m.state) }

func (m fixedMeta) Ages(identity string) (time.Duration, bool) {
	age, ok := m.ages[identity]
	return age, ok
}

func TestIdentityAtAddress(t *testing.T) {
	register := func(name, addr string) *fsmpb.Command {
		return fsm.NewRegisterBoot(fsm.Node{Identity: name, Name: name, Boot: 1, GRPC: addr})
	}
	state := fsm.New()
	for i, c := range []*fsmpb.Command{
		fsm.NewInitCluster(fragment.ClusterID{7}, 1),
		register("removed", "a:1"), fsm.NewRemoveNode("removed"), register("new", "a:1"),
		register("dead", "b:1"), register("forgotten", "b:1"), register("successor", "b:1"),
	} {
		_, err := state.Apply(uint64(i+1), c)
		require.NoError(t, err)
	}
	s := &Router{meta: fixedMeta{state: state, ages: map[string]time.Duration{"dead": time.Minute, "successor": time.Second}}}
	require.Equal(t, "new", s.identityAt("a:1"))
	require.Equal(t, "successor", s.identityAt("b:1"))
	require.Empty(t, s.identityAt("c:1"))
}
