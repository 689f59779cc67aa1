package connect

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// The settings that guard data hold for an embedded node too.
const (
	requireExistingEnv = "WPD_REQUIRE_EXISTING"
	encryptNewLogsEnv  = "WPD_ENCRYPT_NEW_LOGS"
)

// JournalBucketsEnv is read by every command that has --journal-buckets.
const JournalBucketsEnv = "WPD_JOURNAL_BUCKETS"

// foreign are variables that others make: those of other commands, of wpd's own
// tests, and those that Kubernetes gives every container for a service whose
// name begins with wpd.
var foreign = regexp.MustCompile(`^WPD_(ADDR|CONFIG|CONTEXT|CONTEXTS_FILE|TLS|TOKEN|TOKEN_FILE|TEST_.*|(.*_)?SERVICE_(HOST|PORT(_.*)?)|(.*_)?PORT(_\d+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?)$`)

// IsSetting reports whether wpd serve takes the variable for one of its settings.
func IsSetting(variable string) bool {
	return strings.HasPrefix(variable, "WPD_") && !foreign.MatchString(variable)
}

// commandsRead are the settings whose variables mean something to commands other than wpd serve.
var commandsRead = []string{
	requireExistingEnv, encryptNewLogsEnv, zoneEnv,
	"WPD_KEY_STORE", "WPD_MASTER_KEY_FILE", "WPD_MASTER_KEY_URL", "WPD_TLS_CA", "WPD_TLS_CERT", "WPD_TLS_KEY",
}

// readGuards reads the variables that keep an embedded node from founding a deployment, and from creating a plain log.
func (t *Target) readGuards(cmd *cobra.Command) (err error) {
	if t.requireExisting, err = boolVariable(cmd, requireExistingEnv); err != nil {
		return err
	}
	encrypt, err := boolVariable(cmd, encryptNewLogsEnv)
	if err != nil {
		return err
	}
	// A server may have its key store in a file of settings. Commands beside it must still run.
	t.keys.NewLogs = encrypt && t.keys.KeyStore != ""
	t.lacksKeyStore = encrypt && t.keys.KeyStore == ""
	return nil
}

func boolVariable(cmd *cobra.Command, name string) (bool, error) {
	text := os.Getenv(name)
	if text == "" {
		return false, nil
	}
	on, err := cmdline.ParseBool(text)
	if err != nil {
		return false, exit.Usagef(cmd, "%s is %q; want true or false", name, text)
	}
	return on, nil
}

// warnOfIgnoredSettings names the variables that wpd serve would read, and that an embedded node does not.
func (t Target) warnOfIgnoredSettings(cmd *cobra.Command) {
	if t.lacksKeyStore {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: new logs are NOT encrypted, although %s is set; add --key-store URL and a master key\n", encryptNewLogsEnv)
	}
	if ignored := unreadSettings(cmd); len(ignored) > 0 {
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
		ofServer := IsSetting(name) || name == "WPD_CONFIG"
		if ofServer && value != "" && !slices.Contains(commandsRead, name) && !cmd.Flags().Changed(flagOf(name)) {
			ignored = append(ignored, name)
		}
	}
	slices.Sort(ignored)
	return ignored
}
