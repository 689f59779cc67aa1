package logcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/rpc/client"
)

func newLogCreateCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create LOG",
		Short: "Create an empty log",
		Long: `Create an empty log. If the name is taken, the command fails with exit code 4,
unless --if-not-exists is given. Without a retention limit or --compact, the log keeps
every entry. -o json prints the log.`,
		Example: `  wpd log create orders
  wpd log create commits --durability journal
  wpd log create patients --encrypt
  wpd log create prices --compact
  wpd log create events --content-type application/json
  wpd log create photos --entry-bytes-max 8MiB -o json
  wpd log create clicks --dedicated --retention-age 7d --retention-bytes 10GiB`,
	}
	flags := logconfig.AddFlags(cmd)
	ifNotExists := cmd.Flags().Bool("if-not-exists", false, "succeed if the log exists; it is not changed")
	create := func(ctx context.Context, c *wpd.Client, name string) error {
		if err := flags.Check(cmd); err != nil {
			return err
		}
		var config wpd.LogConfig
		flags.Apply(cmd, &config)
		log, err := c.Create(ctx, name, config)
		switch {
		case errors.Is(err, wpd.ErrExists) && *ifNotExists:
			return tellExisting(ctx, cmd, c, name, flags)
		case errors.Is(err, wpd.ErrExists):
			return exit.Advise(err, "choose another name, or add --if-not-exists to use that log as it is")
		case err != nil:
			return err
		}
		flags.EchoRetention(cmd, name, true)
		logconfig.EchoCompaction(cmd, name, config, true)
		return tellLog(ctx, cmd, log, fmt.Sprintf("created log %s, id %d", log.Name(), log.ID()))
	}
	aboutOneLog(cmd, func(name string) error {
		if !flags.WantsJournal() {
			return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error { return create(ctx, c, name) })
		}
		return connect.WithClientAndAdmin(cmd, func(ctx context.Context, c *wpd.Client, a *client.Admin) error {
			if err := create(ctx, c, name); err != nil {
				return err
			}
			logconfig.WarnOfTooFewNodes(ctx, cmd, a)
			return nil
		})
	})
	cmd.ValidArgsFunction = cobra.NoFileCompletions // a name that is there would be wrong
	return cmd
}

// tellExisting prints a log that was to be created, and warns if it differs from the flags.
func tellExisting(ctx context.Context, cmd *cobra.Command, c *wpd.Client, name string, flags *logconfig.Flags) error {
	log, err := lookup.Log(ctx, c, name)
	if err != nil {
		return err
	}
	info, err := log.KnownInfo(ctx)
	if err != nil {
		return err
	}
	if flags.Encrypt && !info.Config.Encrypt {
		return exit.Advise(fmt.Errorf("log %s: %w, and is not encrypted", name, wpd.ErrExists), "choose another name: only a new log can be encrypted")
	}
	wanted := info
	flags.Apply(cmd, &wanted.Config)
	wanted.Config.EntryBytesMax, info.Config.EntryBytesMax = logconfig.EntryBytesMax(wanted), logconfig.EntryBytesMax(info)
	if wanted.Config != info.Config {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: log %s has other settings than the flags ask for; wpd log set changes them\n", name)
	}
	return tellLog(ctx, cmd, log, fmt.Sprintf("log %s exists, id %d", name, log.ID()))
}
