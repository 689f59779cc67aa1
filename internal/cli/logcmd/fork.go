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
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/importing"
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
			return lookup.CompleteLogs(cmd, args, prefix)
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
			info, infoErr := source.KnownInfo(ctx)
			if info.Importing && !importing.IsMirrored(info.ImportSource) { // nothing would mark the fork as incomplete
				return lookup.UnfinishedRestore(args[0], "")
			}
			if flags.Given(cmd) {
				if infoErr != nil {
					return infoErr
				}
				o.Config = &info.Config
				o.Config.TTL = 0 // as without flags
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
			flags.EchoRetention(cmd, args[1], true)
			if o.Config != nil {
				logconfig.EchoCompaction(cmd, args[1], *o.Config, true)
			}
			if infoErr != nil { // Info reads the source's indexes, which a fork does not need
				fmt.Fprintln(cmd.ErrOrStderr(), "warning: cannot tell whether the source's retention is paused:", infoErr)
			}
			warnOfUnpausedFork(cmd, info, args[1])
			said := fmt.Sprintf("forked log %s as %s, id %d", source.Name(), log.Name(), log.ID())
			if at.Kind == cmdline.PlaceTime {
				said += fmt.Sprintf(", at LSN %d", o.At)
			}
			if o.At != 0 && len(info.Snapshots) > 0 {
				noteMovedForkPoint(ctx, cmd, log, o.At)
			}
			return tellLog(ctx, cmd, log, said)
		})
	}
	connect.AddFlags(cmd)
	return cmd
}

// noteMovedForkPoint says if a fork begins after the markers that its snapshot needs, and not where it was asked to.
func noteMovedForkPoint(ctx context.Context, cmd *cobra.Command, fork *wpd.Log, asked wpd.LSN) {
	switch info, err := fork.KnownInfo(ctx); {
	case err != nil:
		fmt.Fprintln(cmd.ErrOrStderr(), "warning: cannot tell where the fork begins:", err)
	case info.Fork.At != asked:
		fmt.Fprintf(cmd.ErrOrStderr(), "note: %s begins at LSN %d, after the marker of a transaction that its snapshot includes\n", fork.Name(), info.Fork.At)
	}
}

// warnOfUnpausedFork takes the source's holds with the fork's configuration.
func warnOfUnpausedFork(cmd *cobra.Command, info wpd.LogInfo, fork string) {
	paused := slices.ContainsFunc(info.Holds, func(h wpd.Hold) bool { return h.Name == wpd.RecoveryHold })
	limited := info.Config.RetentionAge > 0 || info.Config.RetentionBytes > 0 || info.Config.Compaction.Enabled
	if paused && limited {
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: retention is paused for %s, but not for its fork: lift the limits of %s with wpd log set to keep its entries\n", info.Name, fork)
	}
}

// sourceState is what has become of a fork's source.
type sourceState int

const (
	sourceExists sourceState = iota // or that is not known
	sourceDeleted
	sourceRestored // it was deleted, and is back from the trash under its name, with a new id
)

// isRestored reports whether a log came back from the trash under its own name. Only a restore gives a
// fork the name of its source, because the source of any other fork still has that name.
func isRestored(info wpd.LogInfo) bool { return info.Fork.Source == info.Name }

// stateOfSource looks up a fork's source. It warns if the node cannot tell.
func stateOfSource(ctx context.Context, cmd *cobra.Command, c *wpd.Client, fork wpd.LogInfo) sourceState {
	f := fork.Fork
	if f.Source == "" {
		return sourceExists
	}
	if isRestored(fork) {
		return sourceRestored
	}
	ctx, cancel := context.WithTimeout(ctx, cmdline.WriterPatience)
	defer cancel()
	log, err := c.Log(ctx, f.Source)
	switch {
	case errors.Is(err, wpd.ErrNotFound):
		return sourceDeleted
	case err != nil:
		fmt.Fprintf(cmd.ErrOrStderr(), "warning: the source of the fork, %s, may be deleted: %v\n", f.Source, err)
		return sourceExists
	case log.ID() == f.SourceID:
		return sourceExists
	}
	successor, err := log.KnownInfo(ctx)
	if err == nil && successor.Fork.SourceID == f.SourceID {
		return sourceRestored
	}
	return sourceDeleted // which holds even if the successor cannot be read
}

// forkFields are the lines of wpd log show about a fork.
func forkFields(info wpd.LogInfo, state sourceState) [][2]string {
	f := info.Fork
	if f.At == 0 {
		return nil
	}
	shared := [2]string{"shared", output.Size(int64(f.SharedBytes))}
	if isRestored(info) {
		return [][2]string{{"restored", fmt.Sprintf("from the trash, at LSN %d; its id was %d", f.At, f.SourceID)}, shared}
	}
	source := fmt.Sprintf("log %d", f.SourceID)
	if f.Source != "" {
		source = fmt.Sprintf("%s (id %d)", f.Source, f.SourceID)
	}
	switch state {
	case sourceDeleted:
		source += ", which is deleted,"
	case sourceRestored:
		source += ", which was restored from the trash since,"
	}
	return [][2]string{{"fork of", source + " at LSN " + lsnText(f.At)}, shared}
}
