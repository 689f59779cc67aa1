package logcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/complete"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
)

func newLogForkCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "fork SRC DST",
		Short: "Create a log that shares the entries of another",
		Long: `Create the log DST, which begins with the entries of SRC before --at, at the same LSNs.
No entry is copied. From then on, appending to, trimming or deleting one log does not
change the other. DST gets the configuration of SRC, with its retention limits, except
where flags say otherwise. -o json prints the new log.`,
		Example: `  wpd log fork orders orders-test
  wpd log fork orders before-the-bug --at 1200 --retention-age 0
  wpd log fork orders this-morning --at 2026-01-31T08:00:00Z`,
		Args: cobra.ExactArgs(2),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]cobra.Completion, cobra.ShellCompDirective) {
			if len(args) > 0 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return complete.Logs(cmd, args, prefix)
		},
	}
	flags := logconfig.AddFlags(cmd)
	atFlag := cmd.Flags().String("at", "", "the LSN of the fork's first own entry, or a time such as -5m: it gets the entries appended before (default: the tail of SRC)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		var at cmdline.Place
		if cmd.Flags().Changed("at") {
			var err error
			if at, err = cmdline.ParseLSNOrTime("at", *atFlag, time.Now()); err != nil {
				return exit.Usagef(cmd, "%v; leave --at out to fork at the tail", err)
			}
			cmdline.SayZone(cmd, "at")
		}
		if err := flags.Check(cmd); err != nil {
			return err
		}
		return connect.WithClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			source, err := lookup.Partition(ctx, cmd, c, args[0])
			if err != nil {
				return err
			}
			var o wpd.ForkOptions
			if o.At, err = at.LSNIn(ctx, source); err != nil {
				return err
			}
			info, infoErr := source.Info(ctx)
			if flags.Given(cmd) {
				if infoErr != nil {
					return infoErr
				}
				o.Config = &info.Config
				flags.Apply(cmd, o.Config)
			}
			log, err := source.Fork(ctx, args[1], o)
			switch {
			case errors.Is(err, wpd.ErrUncertain):
				return exit.Advise(err, "wpd log show "+args[1]+" shows whether it was done")
			case errors.As(err, new(*wpd.BeyondTailError)), errors.As(err, new(*wpd.TrimmedError)):
				return exit.Advise(err, "choose an LSN from the first left to the tail, or leave --at out")
			case err != nil:
				return err
			}
			flags.EchoRetention(cmd, args[1], false)
			if o.Config != nil {
				logconfig.EchoCompaction(cmd, args[1], *o.Config, false)
			}
			if infoErr != nil { // Info reads the source's indexes, which a fork does not need
				fmt.Fprintln(cmd.ErrOrStderr(), "warning: cannot tell whether the source's retention is paused:", infoErr)
			}
			warnOfUnpausedFork(cmd, info, args[1])
			said := fmt.Sprintf("forked log %s as %s, id %d", source.Name(), log.Name(), log.ID())
			if at.Kind == cmdline.PlaceTime {
				said += fmt.Sprintf(", at LSN %d", o.At)
			}
			return tellLog(ctx, cmd, log, said)
		})
	}
	connect.AddFlags(cmd)
	return cmd
}

// warnOfUnpausedFork takes the source's holds with the fork's configuration.
func warnOfUnpausedFork(cmd *cobra.Command, info wpd.LogInfo, fork string) {
	paused := slices.ContainsFunc(info.Holds, func(h wpd.Hold) bool { return h.Name == wpd.RecoveryHold })
	limited := info.Config.RetentionAge > 0 || info.Config.RetentionBytes > 0 || info.Config.Compaction.Enabled
	if paused && limited {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: retention is paused for %s, but not for its fork: lift the limits of %s with wpd log set to keep its entries\n", info.Name, fork)
	}
}

// isSourceDeleted reports whether a fork's source is known to be deleted. It warns if the node cannot tell.
func isSourceDeleted(ctx context.Context, cmd *cobra.Command, c *wpd.Client, f wpd.ForkInfo) bool {
	if f.Source == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, connect.WriterPatience)
	defer cancel()
	log, err := c.Log(ctx, f.Source)
	switch {
	case err == nil:
		return log.ID() != f.SourceID
	case errors.Is(err, wpd.ErrNotFound):
		return true
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: the source of the fork, %s, may be deleted: %v\n", f.Source, err)
	return false
}

// forkFields are the lines of wpd log show about a fork.
func forkFields(f wpd.ForkInfo, sourceDeleted bool) [][2]string {
	if f.At == 0 {
		return nil
	}
	source := fmt.Sprintf("log %d", f.SourceID)
	if f.Source != "" {
		source = fmt.Sprintf("%s (id %d)", f.Source, f.SourceID)
	}
	if sourceDeleted {
		source += ", which is deleted,"
	}
	return [][2]string{{"fork of", source + " at LSN " + lsnText(f.At)}, {"shared", output.Size(int64(f.SharedBytes))}}
}
