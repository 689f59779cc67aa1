package logcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/rpc/client"
)

// NewCommand returns wpd log.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "log",
		Aliases: []string{"logs"},
		Short:   "Create, list, show, change and delete logs",
		Long: `Create, list, show, change and delete logs. A log's name has up to 255 letters, digits
and "._/-:@+=". Its id is never reused. Entries are numbered by LSN (log sequence number),
from 1. Compaction by key, transactions, large values and imports leave gaps in what a
reader gets. A log holds the LSNs [first, tail), where the tail is the LSN of the next entry.`,
		Example: `  wpd log create orders
  wpd log list
  wpd log show orders -o json`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newLogCreateCommand(), newLogForkCommand(), newLogListCommand(), newLogShowCommand(), newLogSetCommand(),
		newLogTrimCommand(), newLogHoldCommand(), newLogReleaseCommand(), newLogDeleteCommand(), newLogProducersCommand(),
		newLogDeleteProducerCommand(), newLogPromoteCommand(), newLogSnapshotCommand())
	return cmd
}

// logCommand is a command about the one log that its argument names. Its run
// gets a context and a client that are good until it returns.
func logCommand(cmd *cobra.Command, run func(ctx context.Context, c *wpd.Client, name string) error) *cobra.Command {
	return aboutOneLog(cmd, func(name string) error {
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error { return run(ctx, c, name) })
	})
}

// previewingCommand is logCommand for a command that asks the node what it would release.
func previewingCommand(cmd *cobra.Command, run func(ctx context.Context, c *wpd.Client, a *client.Admin, name string) error) *cobra.Command {
	return aboutOneLog(cmd, func(name string) error {
		return connect.WithClientAndAdmin(cmd, func(ctx context.Context, c *wpd.Client, a *client.Admin) error { return run(ctx, c, a, name) })
	})
}

func aboutOneLog(cmd *cobra.Command, run func(name string) error) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cobra.ExactArgs(1), lookup.CompleteLogs
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		err := run(args[0])
		if errors.Is(err, wpd.ErrUncertain) {
			err = exit.AdviseByDefault(err, "wpd log show "+args[0]+" shows whether it was done")
		}
		return err
	}
	connect.AddFlags(cmd)
	return cmd
}

// tellLog prints a log that was made or changed as an object, or says so to
// people, on stderr.
func tellLog(ctx context.Context, cmd *cobra.Command, log *wpd.Log, said string) error {
	if !output.WantsObjects(cmd) {
		_, err := fmt.Fprintln(cmd.ErrOrStderr(), said)
		return err
	}
	info, err := log.KnownInfo(ctx)
	if err != nil {
		return err
	}
	return output.Object(cmd, jsonlines.LogOf(info))
}
