package logconfig

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/wal/api"
)

// command is a command that has been given flags.
type command struct {
	*cobra.Command
	flags  *Flags
	stderr strings.Builder
}

func parse(name, line string) (*command, error) {
	c := &command{Command: &cobra.Command{Use: name}}
	c.SetErr(&c.stderr)
	c.flags = AddFlags(c.Command)
	return c, c.ParseFlags(strings.Fields(line))
}

func given(t *testing.T, line string) *command {
	c, err := parse("create", line)
	require.NoError(t, err)
	return c
}

func TestApplyChangesOnlyWhatWasGiven(t *testing.T) {
	config := wpd.LogConfig{Zone: "east", RetentionAge: time.Hour, RetentionBytes: 5, Encrypt: true}
	c := given(t, "--retention-age=0 --retention-bytes=1KiB --durability=journal --encrypt=false")
	c.flags.Apply(c.Command, &config)
	require.Equal(t, wpd.LogConfig{Zone: "east", RetentionBytes: 1024, Durability: wpd.DurabilityJournal, Encrypt: true}, config)
}

func TestZeroIsTheLeastValueAndNotTheDefault(t *testing.T) {
	var config wpd.LogConfig
	c := given(t, "--compact --tombstone-age=0 --compact-dirty-ratio=0")
	c.flags.Apply(c.Command, &config)
	require.Equal(t, wpd.Compaction{Enabled: true, TombstoneAge: api.TombstoneAgeMin, DirtyRatio: api.DirtyRatioMin}, config.Compaction)
}

func TestValuesThatNoFlagTakes(t *testing.T) {
	for line, says := range map[string]string{
		"--compact-dirty-ratio=1.01": "from 0 to 1",
		"--compact-dirty-ratio=NaN":  "from 0 to 1",
		"--durability=disk":          "want bucket or journal",
		"--encrypt":                  "unknown flag",
	} {
		_, err := parse("set", line)
		require.ErrorContains(t, err, says, line)
	}
}

func TestCheck(t *testing.T) {
	c := given(t, "--entry-bytes-max=8MiB --content-type=text/plain --zone=east")
	require.NoError(t, c.flags.Check(c.Command))
	require.Empty(t, c.stderr.String())
	for line, want := range map[string]int{
		"--entry-bytes-max=8388609": exit.Limit,
		"--entry-bytes-max=4GiB":    exit.Limit, // which is 0 in the field's 32 bits
		"--content-type=":           exit.Usage,
		"--content-type=text/":      exit.Usage,
	} {
		c := given(t, line)
		code, _ := exit.Classify(c.flags.Check(c.Command))
		require.Equal(t, want, code, line)
	}
}

func TestEchoSpellsOutTheUnits(t *testing.T) {
	for line, want := range map[string]string{
		"--retention-age=6m":           "older than 6 minutes will be trimmed permanently",
		"--retention-bytes=10":         "beyond the newest 10 bytes will",
		"--retention-bytes=2KiB":       "beyond the newest 2.00 KiB (2,048 bytes) will",
		"--retention-bytes=1":          "beyond the newest batch will",
		"--tombstone-age=1h":           "no effect without --compact",
		"--compact --retention-age=1h": "trims even the last value of a key",
	} {
		c := given(t, line)
		c.flags.EchoRetention(c.Command, "orders", true)
		EchoCompaction(c.Command, "orders", c.flags.LogConfig, true)
		require.Contains(t, c.stderr.String(), want)
	}
}

func TestCleanupTextSaysWhatHappensAndNotWhatIsSet(t *testing.T) {
	compacted := wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true}}
	limited := compacted
	limited.RetentionAge = time.Hour
	require.Equal(t, "delete", CleanupText("t", "delete", wpd.LogConfig{}))
	require.Contains(t, CleanupText("t", "compact", wpd.LogConfig{}), "no older value of a key is removed; to turn cleaning on: wpd topic set t --compact")
	require.Contains(t, CleanupText("t", "compact", compacted), "retention needs compact,delete")
	require.Contains(t, CleanupText("t", "compact", limited), "until retention trims it")
}

func TestTheLowestHoldStopsCleaning(t *testing.T) {
	info := wpd.LogInfo{Name: "orders", Config: wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true, DirtyRatio: 0.25}}}
	require.Nil(t, LowestHold(info))
	info.Holds = []wpd.Hold{{Name: "audit", From: 9}, {Name: "replica", From: 4}}
	require.Contains(t, CompactionFields(info), [2]string{"cleaning", "when 25% is uncleaned; a hold stops it at LSN 4"})
}
