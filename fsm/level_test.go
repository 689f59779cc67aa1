package fsm

import (
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// A command that came with a later level waits until the cluster has reached it, and so
// does a known one with a field that did.
func TestProposable(t *testing.T) {
	came := func(m protoreflect.ProtoMessage, field protoreflect.Name) {
		name := m.ProtoReflect().Descriptor().Fields().ByName(field).FullName()
		levels[name] = 2
		t.Cleanup(func() { delete(levels, name) })
	}
	came(&fsmpb.Command{}, "merge_cuts")
	came(&fsmpb.LogConfig{}, "dedicated")
	s := New()
	require.NoError(t, s.Proposable(NewInitCluster(fragment.ClusterID{1}, 1)))
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, 1))
	newer := []*fsmpb.Command{NewMergeCuts(1, 1, 3, Ref{}), NewCreateLog("a", LogConfig{EntryBytesMax: 1, Dedicated: true}, 1)}
	for _, c := range newer {
		require.Equal(t, &LevelError{Need: 2, Have: 1}, s.Proposable(c), "%v", c)
	}
	require.NoError(t, s.Proposable(NewCreateLog("a", LogConfig{EntryBytesMax: 1}, 1)))
	_, err := s.dispatch(s.applied+1, NewSetFeature(1, 2))
	require.NoError(t, err)
	for _, c := range newer {
		require.NoError(t, s.Proposable(c))
	}
}

func TestAttachedCreationNeedsItsLevel(t *testing.T) {
	s := New()
	mustApply(t, s, NewInitCluster(fragment.ClusterID{1}, 1))
	create := NewCreateLog("a", LogConfig{EntryBytesMax: 1}, 1)
	create.GetCreateLog().AttachTo = 1
	require.Equal(t, &LevelError{Need: 7, Have: 1}, s.Proposable(create))
}
