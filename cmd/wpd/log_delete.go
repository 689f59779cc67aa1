package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func newLogTrimCommand() *cobra.Command {
	var before uint64
	cmd := &cobra.Command{
		Use:   "trim LOG --before LSN",
		Short: "Drop the entries before an LSN",
		Long: `Permanently drop the entries of a log before an LSN. The command asks for
confirmation. Without a terminal it requires --yes.`,
		Example: `  wpd log trim orders --before 1000
  wpd log trim orders --before 1000 --yes`,
	}
	logCommand(cmd, func(ctx context.Context, c *wpd.Client, name string) error {
		if before == 0 {
			return exit.Usagef(cmd, "--before is 0; the first LSN is 1")
		}
		log, err := findLog(ctx, c, name)
		if err != nil {
			return err
		}
		info, err := log.Info(ctx)
		if err != nil {
			return err
		}
		lsn := wpd.LSN(before)
		switch {
		case lsn > info.Tail:
			return &wpd.BeyondTailError{LSN: lsn, Tail: info.Tail}
		case lsn <= info.First:
			return tellLog(ctx, cmd, log, fmt.Sprintf("nothing to trim: log %s starts at LSN %d", name, info.First))
		}
		gone := fmt.Sprintf("%s of log %s, LSNs [%d, %d)", output.Entries(uint64(lsn-info.First)), name, info.First, lsn)
		if err := cmdline.Confirm(ctx, cmd, "This drops "+gone+", for ever", "yes"); err != nil {
			return err
		}
		if err := log.Trim(ctx, lsn); err != nil {
			return err
		}
		return tellLog(ctx, cmd, log, "trimmed "+gone)
	})
	cmd.Flags().Uint64Var(&before, "before", 0, "the first LSN to keep")
	_ = cmd.MarkFlagRequired("before")
	cmdline.AddYesFlag(cmd)
	return cmd
}

func newLogDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete LOG",
		Aliases: []string{"rm"},
		Short:   "Delete a log and all its entries",
		Long: `Permanently delete a log and all its entries. The command asks you to type the log's
name again. Without a terminal it requires --yes.`,
		Example: `  wpd log delete orders
  wpd log delete orders --yes`,
	}
	logCommand(cmd, func(ctx context.Context, c *wpd.Client, name string) error {
		log, err := findLog(ctx, c, name)
		if err != nil {
			return err
		}
		info, err := log.Info(ctx)
		if err != nil {
			return err
		}
		what := fmt.Sprintf("This removes log %s with %s, for ever", name, output.Entries(uint64(info.Tail-info.First)))
		if err := cmdline.Confirm(ctx, cmd, what, name); err != nil {
			return err
		}
		if err := c.Delete(ctx, name); err != nil {
			return err
		}
		if output.WantsObjects(cmd) {
			return output.Object(cmd, makeLogJSON(info))
		}
		_, err = fmt.Fprintf(cmd.ErrOrStderr(), "removed log %s, id %d\n", name, info.ID)
		return err
	})
	cmdline.AddYesFlag(cmd)
	return cmd
}
