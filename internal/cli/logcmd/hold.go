package logcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/notice"
)

func newLogHoldCommand() *cobra.Command {
	var from lsnFlag
	cmd := &cobra.Command{
		Use:   "hold LOG NAME [--from LSN]",
		Short: "Keep entries from being trimmed",
		Long: `Create a named hold, or move the one of that name. Until it is released, neither
retention nor wpd log trim drops the entries from that LSN on, and the log can't be
deleted. wpd log show lists the holds. -o json prints the changed log.`,
		Example: `  wpd log hold orders audit --from 1000
  wpd log hold orders migration`,
	}
	cmd.Flags().Var(&from, "from", "the first LSN to keep (default: the first LSN left)")
	return holdCommand(cmd, func(ctx context.Context, log *wpd.Log, name string) (string, error) {
		h, err := log.Hold(ctx, name, wpd.LSN(from))
		if trimmed, ok := errors.AsType[*wpd.TrimmedError](err); ok {
			err = exit.Advise(err, fmt.Sprintf("--from %d holds all that is left", trimmed.First))
		} else if err == nil {
			notice.LateHold(ctx, cmd, log, h.From)
		}
		return fmt.Sprintf("hold %s keeps log %s from LSN %d on", name, log.Name(), h.From), err
	})
}

func newLogReleaseCommand() *cobra.Command {
	var exclusive bool
	cmd := &cobra.Command{
		Use:   "release LOG {NAME | --exclusive}",
		Short: "Remove a hold, or open an exclusive log to all writers",
		Long: `Remove a hold. The log's retention limits then apply to the entries that it kept.

With --exclusive, undo wpd append --exclusive instead: fence the exclusive writer, if it
still runs, and accept ordinary writers again. Writers that were fenced stay fenced.

-o json prints the changed log.`,
		Example: `  wpd log release orders audit
  wpd log release orders --exclusive`,
	}
	cmd.Flags().BoolVar(&exclusive, "exclusive", false, "accept ordinary writers again, and fence the exclusive one")
	holdCommand(cmd, func(ctx context.Context, log *wpd.Log, name string) (string, error) {
		if exclusive {
			return fmt.Sprintf("log %s accepts ordinary writers", log.Name()), log.ReleaseExclusive(ctx)
		}
		err := log.Release(ctx, name)
		if errors.Is(err, wpd.ErrNotFound) {
			err = exit.Advise(err, "wpd log show "+log.Name()+" lists its holds")
		}
		return fmt.Sprintf("released hold %s of log %s", name, log.Name()), err
	})
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if exclusive && len(args) == 1 || !exclusive && len(args) == 2 {
			return nil
		}
		return exit.Usagef(cmd, "want a log and the name of a hold, or a log and --exclusive")
	}
	return cmd
}

// holdCommand is a command whose arguments name a log and a hold. run returns what to tell the user.
func holdCommand(cmd *cobra.Command, run func(ctx context.Context, log *wpd.Log, name string) (string, error)) *cobra.Command {
	logCommand(cmd, func(ctx context.Context, c *wpd.Client, name string) error {
		log, err := lookup.Partition(ctx, cmd, c, name)
		if err != nil {
			return err
		}
		said, err := run(ctx, log, cmd.Flags().Arg(1))
		if err != nil {
			return err
		}
		return tellLog(ctx, cmd, log, said)
	})
	cmd.Args = cobra.ExactArgs(2)
	return cmd
}
