package logcmd

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
)

func newLogSnapshotCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "snapshot",
		Aliases: []string{"snapshots"},
		Short:   "Save, get, list and delete the snapshots of a log",
		Long: `A snapshot is a program's state after it has applied a log's entries up to some LSN. The
program restores the newest snapshot and reads on from there, so the earlier entries can
be trimmed. For the cluster's metadata, see wpd cluster snapshot.`,
		Example: `  wpd log snapshot save orders state.tar --through 1200
  wpd log snapshot list orders
  wpd log snapshot get orders state.tar`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newSnapshotSaveCommand(), newSnapshotGetCommand(), newSnapshotListCommand(), newSnapshotDeleteCommand())
	return cmd
}

// snapshotCommand is a command whose first argument names a log, and that takes up to argsMax arguments.
func snapshotCommand(cmd *cobra.Command, argsMax int, run func(ctx context.Context, log *wpd.Log) error) *cobra.Command {
	logCommand(cmd, func(ctx context.Context, c *wpd.Client, name string) error {
		log, err := lookup.Partition(ctx, cmd, c, name)
		if err != nil {
			return err
		}
		return run(ctx, log)
	})
	cmd.Args = cobra.RangeArgs(1, argsMax)
	return cmd
}

func newSnapshotListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list LOG",
		Aliases: []string{"ls"},
		Short:   "List the snapshots of a log",
		Long: `List the snapshots of a log, the newest last. A snapshot includes the entries before its
next LSN. With -o json each snapshot is one line.`,
		Example: `  wpd log snapshot list orders
  wpd log snapshot list orders -o json | jq .next_lsn`,
	}
	lookup.AddListingFlag(cmd)
	return snapshotCommand(cmd, 1, func(ctx context.Context, log *wpd.Log) error {
		return listSnapshots(ctx, cmd, log)
	})
}

func listSnapshots(ctx context.Context, cmd *cobra.Command, log *wpd.Log) error {
	list := lookup.Listing(cmd, log.Snapshots, log.KnownSnapshots)
	all, err := list(ctx)
	if err != nil {
		return err
	}
	if output.WantsObjects(cmd) {
		for _, x := range all {
			if err := output.Object(cmd, jsonlines.SnapshotOf(x)); err != nil {
				return err
			}
		}
		return nil
	}
	if len(all) == 0 {
		_, err := fmt.Fprintln(cmd.ErrOrStderr(), "no snapshots")
		return err
	}
	columns := []output.Column{{Title: "id"}, {Title: "next LSN"}, {Title: "bytes"}, {Title: "saved", Left: true}}
	if slices.ContainsFunc(all, func(x wpd.SnapshotInfo) bool { return x.Metadata != "" }) {
		columns = append(columns, output.Column{Title: "metadata", Left: true})
	}
	var rows [][]string
	for _, x := range all {
		rows = append(rows, []string{strconv.FormatUint(uint64(x.ID), 10), lsnText(x.Next), output.Size(x.Size), output.Moment(x.Time), metadataText(x)})
	}
	out := cmd.OutOrStdout()
	return output.Table(out, output.InkFor(cmd, out), columns, rows)
}

// metadataText quotes a snapshot's metadata, so that none of its bytes controls the terminal.
func metadataText(x wpd.SnapshotInfo) string {
	if x.Metadata == "" {
		return ""
	}
	return strconv.Quote(x.Metadata)
}

func newSnapshotDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "delete LOG [ID]",
		Aliases: []string{"rm"},
		Short:   "Delete a snapshot",
		Long: `Permanently delete the snapshot with that id, or else the newest. Forks keep it. The
command asks for confirmation. Without a terminal it requires --yes. -o json prints the
deleted snapshot.`,
		Example: `  wpd log snapshot delete orders
  wpd log snapshot delete orders 17 --yes`,
	}
	snapshotCommand(cmd, 2, func(ctx context.Context, log *wpd.Log) error {
		info, err := log.KnownInfo(ctx)
		if err != nil {
			return err
		}
		x, err := chooseSnapshot(cmd, info)
		if err != nil {
			return err
		}
		what := fmt.Sprintf("This removes %s, for ever", snapshotText(log, x))
		if len(info.Snapshots) == 1 && info.First > 1 {
			what += "; the log is trimmed, so its state cannot be restored without it"
		}
		if err := cmdline.Confirm(ctx, cmd, what, "yes"); err != nil {
			return err
		}
		if err := log.DeleteSnapshot(ctx, x.ID); err != nil {
			return err
		}
		return tellSnapshot(cmd, x, "deleted "+snapshotText(log, x))
	})
	cmdline.AddYesFlag(cmd)
	return cmd
}

// chooseSnapshot returns the snapshot that the second argument names, or else the newest.
func chooseSnapshot(cmd *cobra.Command, info wpd.LogInfo) (wpd.SnapshotInfo, error) {
	i, which := len(info.Snapshots)-1, "snapshot"
	if cmd.Flags().NArg() > 1 {
		id, err := strconv.ParseUint(cmd.Flags().Arg(1), 10, 64)
		if err != nil {
			return wpd.SnapshotInfo{}, exit.Usagef(cmd, "the id is %q; want a number that wpd log snapshot list shows", cmd.Flags().Arg(1))
		}
		i = slices.IndexFunc(info.Snapshots, func(x wpd.SnapshotInfo) bool { return uint64(x.ID) == id })
		which = fmt.Sprintf("snapshot %d", id)
	}
	if i < 0 {
		return wpd.SnapshotInfo{}, exit.Advise(fmt.Errorf("log %s has no %s: %w", info.Name, which, wpd.ErrNotFound), "wpd log snapshot list "+info.Name)
	}
	return info.Snapshots[i], nil
}

func snapshotText(log *wpd.Log, x wpd.SnapshotInfo) string {
	return fmt.Sprintf("snapshot %d of log %s (%s, the entries before LSN %d)", x.ID, log.Name(), output.Size(x.Size), x.Next)
}

// tellSnapshot is tellLog for a snapshot.
func tellSnapshot(cmd *cobra.Command, x wpd.SnapshotInfo, said string) error {
	if output.WantsObjects(cmd) {
		return output.Object(cmd, jsonlines.SnapshotOf(x))
	}
	_, err := fmt.Fprintln(cmd.ErrOrStderr(), said)
	return err
}

// snapshotFields are the lines of wpd log show about the newest snapshot, if there is one.
func snapshotFields(info wpd.LogInfo) [][2]string {
	n := len(info.Snapshots)
	if n == 0 {
		return nil
	}
	x := info.Snapshots[n-1]
	text := fmt.Sprintf("of the entries before LSN %d, %s, saved %s", x.Next, output.Size(x.Size), output.Moment(x.Time))
	if n > 1 {
		text += fmt.Sprintf(", and %d older", n-1)
	}
	if c := info.Config; c.RetentionAge > 0 || c.RetentionBytes > 0 || c.Compaction.Enabled {
		text += fmt.Sprintf("; it keeps all entries from LSN %d on", x.KeepFrom)
	}
	fields := [][2]string{{"snapshot", text}}
	if x.Metadata != "" {
		fields = append(fields, [2]string{"snapshot metadata", metadataText(x)})
	}
	return fields
}
