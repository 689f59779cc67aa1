package fsm_test

import (
	"bytes"
	"encoding/hex"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

func TestForkTopic(t *testing.T) {
	s := fsm.New()
	apply := func(c *fsmpb.Command) error {
		r, err := s.Apply(s.AppliedIndex()+1, c)
		require.NoError(t, err)
		require.NoError(t, s.Check())
		return r.Err
	}
	config := fsm.LogConfig{EntryBytesMax: 100, Topic: fragment.Topic{Partitions: 2}}
	command := fsm.NewForkTopic(fsm.NewCreateTopic("f", config, 2, "").GetCreateTopic(), 1,
		[]*fsmpb.ForkLog{{Source: 1, At: 1}, {Source: 2, At: 12, TimeMicros: 9, Base: new(uint64(3))}})
	require.NoError(t, apply(fsm.NewInitCluster(fragment.ClusterID{1}, 4)))
	config.Compaction.Enabled = true
	for _, c := range []*fsmpb.Command{
		fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 1, Feature: 5}), fsm.NewSetFeature(4, 5),
		{Command: &fsmpb.Command_GrantChain{GrantChain: &fsmpb.GrantChain{Identity: "n", Boot: 1, Window: 1, Kind: 1}}},
		fsm.NewCreateTopic("t", config, 1, ""), fsm.NewAttach(2, 1, 1, 0, false),
		fsm.NewCreateInternalLog(fsm.BaseName(2, 0), fsm.LogConfig{EntryBytesMax: 100}, 1),
		fsm.NewSetBase(&fsm.Log{ID: 2, ConfigVersion: 1}, fragment.Base{Log: 3, Directory: 2, Tail: 3, From: 1, Start: 1, To: 10}),
	} {
		require.NoError(t, apply(c))
	}
	for why, spoil := range map[string]func(*fsmpb.ForkTopic){
		"fork point":         func(c *fsmpb.ForkTopic) { c.Partitions[1].At = 9 },
		"base of log 2":      func(c *fsmpb.ForkTopic) { *c.Partitions[1].Base = 0 },
		"is not partition 1": func(c *fsmpb.ForkTopic) { c.Partitions[1].Source = 1 },
		"config version":     func(c *fsmpb.ForkTopic) { c.Version++ },
		"0 fork points":      func(c *fsmpb.ForkTopic) { c.Partitions = nil },
		"2 partitions, not":  func(c *fsmpb.ForkTopic) { c.Partitions, c.Create.Config.Topic.Partitions = c.Partitions[:1], 1 },
		"exists":             func(c *fsmpb.ForkTopic) { c.Create.Name = "t" },
	} {
		c := proto.CloneOf(command)
		spoil(c.GetForkTopic())
		require.ErrorContains(t, apply(c), why)
		require.Equal(t, 3, s.LogCount(), why)
	}
	single := fsm.NewForkLog(fsm.NewCreateLog("l", fsm.LogConfig{EntryBytesMax: 100}, 1).GetCreateLog(), 2, 12, 9)
	single.GetForkLog().Base = new(uint64(0))
	require.ErrorContains(t, apply(single), "base of log 2", "the source was cleaned after the fork point was checked")

	require.NoError(t, apply(command))
	require.NoError(t, apply(fsm.NewDeleteTopic(1)))
	encoded, err := proto.Marshal(command)
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, s.Snapshot(&snapshot))
	golden, err := os.ReadFile("testdata/fork_topic.hex")
	require.NoError(t, err)
	require.Equal(t, strings.Fields(string(golden)), []string{hex.EncodeToString(encoded), hex.EncodeToString(snapshot.Bytes())})
	s, err = fsm.Restore(&snapshot, nil)
	require.NoError(t, err)
	require.Equal(t, []fragment.SharedExtent{{Log: 2, Epoch: 1, Attachment: 1, First: 1, End: 12}}, s.BaseUser(3).Shared())
}
