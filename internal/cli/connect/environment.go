package connect

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

// JournalBucketsEnv is read by every command that has --journal-buckets.
const JournalBucketsEnv = "WPD_JOURNAL_BUCKETS"

// commandsRead are the settings whose variables mean something to commands other than wpd serve.
var commandsRead = []string{zoneEnv, "WPD_KEY_STORE", "WPD_MASTER_KEY_FILE", "WPD_MASTER_KEY_URL", "WPD_TLS_CA", "WPD_TLS_CERT", "WPD_TLS_KEY"}

// readSettings takes in what the environment asks of an embedded node.
func (t *Target) readSettings(cmd *cobra.Command) error {
	c, found, err := config.LoadEmbedded(os.Environ())
	if err != nil {
		return err
	}
	exit.NoteSettings(cmd, found...)
	if c.ReadOnly {
		return exit.Usagef(cmd, "the setting read_only is on, but an embedded node writes to its bucket: give the --addr of a read-only instance, or set WPD_READ_ONLY=false")
	}
	t.requireExisting = c.RequireExisting
	t.settings = c
	t.settings.RequireExisting = false
	t.settings.Encryption = node.EncryptionConfig{}
	// Unlike Encryption.NewLogs, this lets a node without a key store start. It then creates no log, but uses the plain ones.
	t.settings.Log.EncryptByDefault = c.Encryption.NewLogs
	return nil
}

// warnOfIgnoredSettings names the variables that wpd serve would read, and that an embedded node does not.
func (t Target) warnOfIgnoredSettings(cmd *cobra.Command) {
	ignored := slices.DeleteFunc(unreadSettings(cmd), config.IsEmbeddedVariable)
	if len(ignored) > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: an embedded node ignores %s; to use such settings, run wpd serve and give its --addr\n", strings.Join(ignored, ", "))
	}
}

// WarnOfIgnoredVariables names each variable that stands for a missing flag of cmd in wpd serve, but not in cmd.
// Such flags choose what the command works on, and the environment may be another deployment's.
func WarnOfIgnoredVariables(cmd *cobra.Command) {
	for _, name := range unreadSettings(cmd) {
		if name != JournalBucketsEnv && cmd.Flags().Lookup(flagOf(name)) != nil {
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: %s ignores %s; give --%s if it applies\n", cmd.CommandPath(), name, flagOf(name))
		}
	}
}

func flagOf(variable string) string {
	return strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(variable, "WPD_"), "_", "-"))
}

// unreadSettings returns the variables of wpd serve that are set, without commandsRead and those that a flag overrides.
func unreadSettings(cmd *cobra.Command) []string {
	var ignored []string
	for _, v := range os.Environ() {
		name, value, _ := strings.Cut(v, "=")
		ofServer := config.IsSetting(name) || name == "WPD_CONFIG"
		if ofServer && value != "" && !slices.Contains(commandsRead, name) && !cmd.Flags().Changed(flagOf(name)) {
			ignored = append(ignored, name)
		}
	}
	slices.Sort(ignored)
	return ignored
}
