package logcmd

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/warn"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
)

func newLogSetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set LOG",
		Short: "Change a log's configuration",
		Long: `Change a log's configuration. Settings without a flag stay as they are. Open writers
keep the limits they were opened with. A retention limit takes effect with the next
garbage collection cycle, and 0 removes it. -o json prints the changed log.

If a new or lower limit, --compact, or a lower minimum lag or tombstone age releases entries,
the command says how many, and which groups and cursors have not read them. A terminal asks
first; a script goes on. While the trash is on, it keeps the log as it was:
wpd trash restore LOG --as NEW.`,
		Example: `  wpd log set orders --entry-bytes-max 4MiB
  wpd log set orders --dedicated=false
  wpd log set orders --durability journal
  wpd log set orders --retention-age 30d --retention-bytes 0
  wpd log set orders --retention-age 7d --dry-run`,
	}
	flags := logconfig.AddFlags(cmd)
	warn.AddFlags(cmd)
	return previewingCommand(cmd, func(ctx context.Context, c *wpd.Client, a *client.Admin, name string) error {
		if !flags.Given(cmd) {
			return exit.Usagef(cmd, "nothing to set; want --entry-bytes-max, --dedicated, --zone, --content-type, --durability, --compact, --producer-expiry, --retention-age or --retention-bytes")
		}
		if err := flags.Check(cmd); err != nil {
			return err
		}
		log, err := lookup.Log(ctx, c, name)
		if err != nil {
			return err
		}
		preview, what, err := previewSettings(ctx, cmd, a, log, flags)
		if err != nil {
			return err
		}
		if warn.DryRun(cmd) {
			return preview.Print(what)
		}
		if err := preview.ConfirmSettings(ctx, what); err != nil {
			return err
		}
		var changed wpd.LogConfig
		err = log.Configure(ctx, func(config *wpd.LogConfig) {
			flags.Apply(cmd, config)
			changed = *config
		})
		if err != nil {
			return err
		}
		flags.EchoRetention(cmd, name, preview.Final())
		logconfig.EchoCompaction(cmd, name, changed, preview.Final())
		if flags.WantsJournal() {
			logconfig.WarnOfTooFewNodes(ctx, cmd, a)
		}
		defer preview.SayUndo()
		return tellLog(ctx, cmd, log, "changed log "+log.Name())
	})
}

// previewSettings also returns what the change does, in words. It asks the node only if there is a reason to.
func previewSettings(ctx context.Context, cmd *cobra.Command, a *client.Admin, log *wpd.Log, flags *logconfig.Flags) (_ *warn.Preview, what string, _ error) {
	target := warn.Target{Name: log.Name()}
	mayTighten := slices.ContainsFunc([]string{"retention-age", "retention-bytes", "compact", "compact-min-lag", "tombstone-age"}, cmd.Flags().Changed)
	if !mayTighten && !warn.DryRun(cmd) {
		return warn.Nothing(cmd, target), "", nil
	}
	info, err := log.KnownInfo(ctx) // Configure begins with the same call
	if err != nil {
		return nil, "", err
	}
	next := info.Config
	flags.Apply(cmd, &next)
	if !warn.Tightens(info.Config, next) && !warn.DryRun(cmd) {
		return warn.Nothing(cmd, target), "", nil
	}
	request := &logv1.ConfigureLogRequest{LogId: uint64(info.ID), ConfigVersion: info.ConfigVersion, Config: rpc.ConfigTo(next)}
	preview := warn.Ask(ctx, cmd, a, warn.Target{Name: info.Name}, &logv1.PreviewChangeRequest{Change: &logv1.PreviewChangeRequest_ConfigureLog{ConfigureLog: request}})
	return preview, preview.Settings(info.Config, next), nil
}
