package checkpoint_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// A new command is urgent. It may join one of these lists only together with its reason in Urgent.
func TestEveryCommandIsUrgentUnlessListed(t *testing.T) {
	harmless := strings.Fields(`init_cluster register_boot register_broker grant_chain begin_seal seal add_cut merge_cuts attach detach
		set_value_span expire release_hold set_base delete_snapshot purge_trash begin_compaction compact retire_chains request_cuts cuts_done
		begin_collection collected begin_snapshot abort_snapshot pin_snapshot finish_restore release_exclusive resume_token open_import`)
	conditional := strings.Fields("create_log create_topic open_exclusive trim delete_log pause_collection set_hold record_backup")
	var found []string
	commands := new(fsmpb.Command).ProtoReflect().Descriptor().Fields()
	for i := range commands.Len() {
		c := new(fsmpb.Command)
		c.ProtoReflect().Mutable(commands.Get(i))
		if !checkpoint.Urgent(fsm.New(), c) {
			found = append(found, string(commands.Get(i).Name()))
		}
	}
	require.ElementsMatch(t, slices.Concat(harmless, conditional), found)
}

func TestUrgencyThatDependsOnTheCommand(t *testing.T) {
	s := fsm.New()
	plain := fsm.LogConfig{EntryBytesMax: 100}
	backup := func(target string) *fsmpb.Command {
		return fsm.NewRecordBackup(fsm.LastBackup{Time: 1, Target: target, Incarnation: 1}, 1)
	}
	do := func(commands ...*fsmpb.Command) {
		for _, c := range commands {
			r, err := s.Apply(s.AppliedIndex()+1, c)
			require.NoError(t, err)
			require.NoError(t, r.Err)
		}
	}
	do(
		fsm.NewInitCluster(fragment.ClusterID{1}, fsm.FeatureLevel),
		fsm.NewRegisterBoot(fsm.Node{Identity: "n", Name: "n", Boot: 1, Feature: fsm.FeatureLevel}),
		fsm.NewGrantChain("n", 1, fsm.Grant{Window: 1}),
		fsm.NewSetTrashWindow(100),
		fsm.NewCreateLog("log", plain, 1),
		fsm.NewCreateInternalLog("$internal", plain, 1),
		fsm.NewCreateLog("stream", fsm.LogConfig{EntryBytesMax: 100, Attributes: `{"ttl":1}`}, 1),
		fsm.NewAttach(1, 1, 1, 0, false),
		fsm.NewOpenExclusive(1, 1, 3<<32),
		fsm.NewSetHold(1, "h", 5),
		backup("known"),
	)
	kept := func(c *fsmpb.Command) *fsmpb.Command {
		fsm.KeepInTrash(c, &fsmpb.KeepInTrash{})
		return c
	}
	term64 := fsm.NewOpenExclusive(1, 1, (1<<32-1)<<32)
	term64.GetOpenExclusive().Term64 = 1 << 40
	encrypted := fsm.LogConfig{Key: fragment.KeyID{1}}
	for _, c := range []*fsmpb.Command{
		fsm.NewCreateLog("a", encrypted, 1), fsm.NewCreateTopic("a", encrypted, 1, ""), fsm.NewOpenExclusive(1, 1, 4<<32), term64,
		kept(fsm.NewTrim(1, 2, 2)), fsm.NewDeleteLog(1), kept(fsm.NewDeleteLog(3)), fsm.NewPauseCollection(true),
		fsm.NewSetHold(1, "h", 4), fsm.NewSetHold(1, "other", 9), backup("new"),
	} {
		require.True(t, checkpoint.Urgent(s, c), c)
	}
	for _, c := range []*fsmpb.Command{
		fsm.NewCreateLog("a", plain, 1), fsm.NewCreateInternalLog("$a", encrypted, 1), fsm.NewOpenExclusive(1, 1, 3<<32+1),
		fsm.NewTrim(1, 2, 2), fsm.NewDeleteLog(2), fsm.NewDeleteLog(3), fsm.NewPauseCollection(false), fsm.NewSetHold(1, "h", 6),
		backup("known"),
	} {
		require.False(t, checkpoint.Urgent(s, c), c)
	}

	compacted := fragment.Compaction{Enabled: true}
	for _, c := range []struct {
		defaults string
		config   fsm.LogConfig
		urgent   bool
	}{
		{"", plain, false},
		{"retention.ms=-1", fsm.LogConfig{RetentionAge: 5e6}, false},
		{"retention.ms=5000", fsm.LogConfig{RetentionAge: 5e6}, false},
		{"retention.ms=5000", fsm.LogConfig{RetentionAge: 6e6}, true},
		{"retention.ms=5000", plain, true},
		{"retention.bytes=0", fsm.LogConfig{RetentionBytes: 1}, false},
		{"retention.bytes=10", fsm.LogConfig{RetentionBytes: 11}, true},
		{"cleanup.policy=compact;retention.ms=5000", fsm.LogConfig{Compaction: compacted}, false},
		{"cleanup.policy=compact", plain, true},
		{"cleanup.policy=compact", fsm.LogConfig{Compaction: fragment.Compaction{Enabled: true, MinLag: 1e6}}, true},
	} {
		do(fsm.NewSetTopicDefaults(s.TopicDefaults(), c.defaults))
		require.Equal(t, c.urgent, checkpoint.Urgent(s, fsm.NewCreateTopic("t", c.config, 1, "")), "%+v", c)
	}
}
