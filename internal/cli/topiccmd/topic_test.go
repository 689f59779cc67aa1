package topiccmd

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/topics"
)

func given(t *testing.T, line string) (*cobra.Command, *topicFlags) {
	cmd := &cobra.Command{Use: "create"}
	cmd.SetErr(io.Discard)
	f := addTopicFlags(cmd, "")
	require.NoError(t, cmd.ParseFlags(strings.Fields(line)))
	return cmd, f
}

func TestSettings(t *testing.T) {
	cmd, f := given(t, "--config retention.ms=5000 --retention-bytes=0")
	f.reset = []string{"cleanup.policy"}
	changes, err := f.settings(cmd)
	require.NoError(t, err)
	require.Equal(t, []*logv1.TopicSetting{
		{Name: "retention.ms", Value: new("5000")}, {Name: "cleanup.policy", Inherited: true}, {Name: "retention.bytes"},
	}, changes)

	for line, says := range map[string]string{
		"--partitions=0": "want 1 to",
		fmt.Sprint("--partitions=", topics.PartitionsMax+1): "want 1 to",
		"--config retention.ms":                             "want KEY=VALUE",
		"--config retention.ms=soon":                        "soon",
		"--config retention.ms=1 --config retention.ms=2":   "give it once",
		"--config cleanup.policy=delete --compact":          "--compact and --config both change cleanup.policy",
	} {
		cmd, f := given(t, line)
		_, err := f.settings(cmd)
		require.ErrorContains(t, err, says, line)
	}
}

func TestOnlyGivenFlagsDifferFromAnExistingTopic(t *testing.T) {
	existing := &logv1.Topic{Partitions: 3, Config: rpc.ConfigTo(wpd.LogConfig{Zone: "east", EntryBytesMax: fragment.EntryBytesDefault})}
	for line, want := range map[string]bool{
		"":                               false,
		"--partitions=3 --zone=east":     false,
		"--entry-bytes-max=0":            false,
		"--config cleanup.policy=delete": false,
		"--partitions=4":                 true,
		"--zone=west":                    true,
		"--config retention.ms=5000":     true,
	} {
		cmd, f := given(t, line)
		settings, err := f.settings(cmd)
		require.NoError(t, err, line)
		require.Equal(t, want, f.differ(cmd, existing, settings), line)
	}
}

func TestWhichSettingsMayReleaseRecords(t *testing.T) {
	for s, want := range map[*logv1.TopicSetting]bool{
		{Name: "retention.ms", Value: new("5000")}:      true,
		{Name: "retention.bytes", Inherited: true}:      true,
		{Name: "cleanup.policy", Value: new("compact")}: true,
		{Name: "retention.ms", Value: new("-1")}:        false,
		{Name: "retention.ms"}:                          false,
		{Name: "max.message.bytes", Value: new("1")}:    false,
	} {
		require.Equal(t, want, mayTighten(s), "%v", s)
	}
}
