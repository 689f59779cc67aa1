package fsm_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestMirrorState(t *testing.T) {
	s := fsm.New()
	apply := func(c *fsmpb.Command) error {
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, s.Check())
		return r.Err
	}
	stateOf := func(name string) *fsm.MirrorState {
		l, ok := s.LogByName(name)
		require.True(t, ok)
		return l.Mirror
	}
	reload := func() string {
		var snapshot bytes.Buffer
		require.NoError(t, s.Snapshot(&snapshot))
		stored := hex.EncodeToString(snapshot.Bytes())
		var err error
		s, err = fsm.Restore(&snapshot, nil)
		require.NoError(t, err)
		return stored
	}
	state := fsm.MirrorState{Overrides: []string{"cleanup.policy=", "retention.ms=-1"}, StopCause: "diverged", StopReason: "they differ"}
	set := fsm.NewSetMirrorState(1, 1, state)
	config := fsm.LogConfig{EntryBytesMax: 100, Topic: fragment.Topic{Partitions: 2}}
	require.NoError(t, apply(fsm.NewInitCluster(fragment.ClusterID{1}, 6)))
	require.NoError(t, apply(fsm.NewCreateImport(fsm.NewCreateTopic("t", config, 2, "").GetCreateTopic(), "a cluster", []fragment.LSN{1, 1}, "")))
	require.NoError(t, apply(fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 1, Feature: 7})))
	require.NoError(t, apply(fsm.NewSetFeature(6, 7)))

	for why, bad := range map[string]fsm.MirrorState{
		"the limit is 64":   {Overrides: make([]string, 65)},
		"the limit is 2048": {Overrides: []string{strings.Repeat("x", 2000), strings.Repeat("x", 49)}},
		"the limit is 512":  {StopCause: "c", StopReason: strings.Repeat("x", 513)},
		"the limit is 32":   {StopCause: strings.Repeat("x", 33), StopReason: "r"},
		"not allowed":       {Overrides: []string{"\n"}},
		"both a cause":      {StopCause: "c"},
	} {
		require.ErrorContains(t, apply(fsm.NewSetMirrorState(1, 1, bad)), why)
	}
	require.ErrorContains(t, apply(fsm.NewSetMirrorState(2, 1, state)), "not the first partition")
	require.Nil(t, stateOf("t~0"))
	require.NoError(t, apply(set))
	require.Equal(t, s.AppliedIndex(), s.Collection().Changed, "no chain has the state, so it needs a checkpoint")
	require.ErrorContains(t, apply(fsm.NewSetMirrorState(1, 1, fsm.MirrorState{})), "config version", "a late call has undone a stop")

	encoded, err := proto.Marshal(set)
	require.NoError(t, err)
	stored := hex.EncodeToString(encoded) + "\n" + reload() + "\n"
	golden, err := os.ReadFile("testdata/mirror_state.hex")
	require.NoError(t, err)
	require.Equal(t, string(golden), stored)

	require.NoError(t, apply(fsm.NewConfigureTopic(1, 2, config, 3, "")))
	require.Equal(t, &state, stateOf("t~0"))
	for why, bad := range map[string][]string{"the limit is 8": make([]string, 9), "the limit is 256": {strings.Repeat("x", 257)}} {
		require.ErrorContains(t, apply(fsm.NewSetMirrorState(1, 3, fsm.MirrorState{Warnings: bad})), why)
	}
	largest := fsm.MirrorState{
		Overrides: slices.Repeat([]string{strings.Repeat("x", 32)}, 64), StopCause: strings.Repeat("x", 32), StopReason: strings.Repeat("x", 512),
		Warnings: slices.Repeat([]string{strings.Repeat("x", 32)}, 8),
	}
	for i, m := range []fsm.MirrorState{largest, {}} {
		require.NoError(t, apply(fsm.NewSetMirrorState(1, uint64(3+i), m)))
		reload()
		require.Equal(t, &m, stateOf("t~0"))
	}
	require.NoError(t, apply(fsm.NewPromoteImport(1)))
	require.ErrorContains(t, apply(fsm.NewSetMirrorState(1, 6, state)), "is not importing")
}

// A snapshot's record has the same message as the command.
func TestMirrorWarningsAreEncodedAsSpecified(t *testing.T) {
	set := fsm.NewSetMirrorState(1, 1, fsm.MirrorState{Warnings: []string{"deletions", "unshared"}})
	encoded, err := proto.Marshal(set.GetSetMirrorState().GetState())
	require.NoError(t, err)
	require.Equal(t, "\xe2\x0d\x09deletions\xe2\x0d\x08unshared", string(encoded))
}
