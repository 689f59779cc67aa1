package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/jsonlines"
	"github.com/wpd-io/wpd/wal/offline"
)

func newLogCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "log",
		Aliases: []string{"logs"},
		Short:   "Create, list, show, change and delete logs",
		Long: `Create, list, show, change and delete logs. A log's name has up to 255 letters, digits
and "._/-". Its id is never reused. Entries are numbered by LSN (log sequence number),
from 1. Only compaction by key leaves gaps. A log holds the LSNs [first, tail), where the
tail is the LSN of the next entry.`,
		Example: `  wpd log create orders
  wpd log list
  wpd log show orders -o json`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newLogCreateCommand(), newLogForkCommand(), newLogListCommand(), newLogShowCommand(), newLogSetCommand(),
		newLogTrimCommand(), newLogHoldCommand(), newLogReleaseCommand(), newLogDeleteCommand(), newLogProducersCommand(),
		newLogDeleteProducerCommand())
	return cmd
}

// logCommand is a command about the one log that its argument names. Its run
// gets a context and a client that are good until it returns.
func logCommand(cmd *cobra.Command, run func(ctx context.Context, c *wpd.Client, name string) error) *cobra.Command {
	cmd.Args, cmd.ValidArgsFunction = cobra.ExactArgs(1), completeLogs
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return withClient(cmd, func(ctx context.Context, c *wpd.Client) error {
			err := run(ctx, c, args[0])
			if errors.Is(err, wpd.ErrUncertain) {
				err = exit.AdviseByDefault(err, "wpd log show "+args[0]+" shows whether it was done")
			}
			return err
		})
	}
	connect.AddFlags(cmd)
	return cmd
}

// findLog finds a log by its name.
func findLog(ctx context.Context, c *wpd.Client, name string) (*wpd.Log, error) {
	log, err := c.Log(ctx, name)
	if errors.Is(err, wpd.ErrNotFound) {
		err = exit.Advise(err, "wpd log list shows what is there")
	}
	return log, err
}

// partitionCheckWait bounds the search for a second partition. A node answers at once if it has
// one. It asks the leader before it says that there is none, and a read must work without a leader.
const partitionCheckWait = time.Second

// findPartition is findLog for a command that covers one partition. A topic that began with one
// partition has the same name as its partition 0, so it warns if the user may mean all of them.
func findPartition(ctx context.Context, cmd *cobra.Command, c *wpd.Client, name string) (*wpd.Log, error) {
	log, err := findLog(ctx, c, name)
	if err != nil || fsm.CheckName(name) != nil { // a name such as clicks~0 is clear
		return log, err
	}
	ctx, cancel := context.WithTimeout(ctx, partitionCheckWait)
	defer cancel()
	if _, err := c.Log(ctx, fsm.PartitionName(name, 1)); err == nil {
		warnOfPartitions(cmd, name)
	}
	return log, nil
}

// findPartitionInBucket is findPartition without a node.
func findPartitionInBucket(cmd *cobra.Command, b *offline.Bucket, ref string) (*offline.Log, error) {
	log, err := b.Find(ref)
	if err != nil || fsm.CheckName(ref) != nil {
		return log, err
	}
	if slices.ContainsFunc(b.Logs(), func(other *offline.Log) bool {
		topic, _ := fsm.SplitPartition(other.Name)
		return topic == ref && other.ID > log.ID // an older one is of a deleted topic
	}) {
		warnOfPartitions(cmd, ref)
	}
	return log, nil
}

func warnOfPartitions(cmd *cobra.Command, topic string) {
	fmt.Fprintf(cmd.ErrOrStderr(), "warning: topic %s has several partitions, and this covers only partition 0; name one as %s, %s and so on\n",
		topic, fsm.PartitionName(topic, 0), fsm.PartitionName(topic, 1))
}

// withClient connects, runs, and closes.
func withClient(cmd *cobra.Command, run func(ctx context.Context, c *wpd.Client) error) error {
	ctx, c, done, err := connect.Client(cmd)
	if err != nil {
		return err
	}
	return errors.Join(run(ctx, c), done())
}

// logJSON tells about a log.
type logJSON = jsonlines.Log

func makeLogJSON(info wpd.LogInfo) logJSON { return jsonlines.LogOf(info) }

func entryBytesMax(info wpd.LogInfo) uint32 {
	if info.Config.EntryBytesMax == 0 {
		return fragment.EntryBytesDefault
	}
	return info.Config.EntryBytesMax
}

// tellLog prints a log that was made or changed as an object, or says so to
// people, on stderr.
func tellLog(ctx context.Context, cmd *cobra.Command, log *wpd.Log, said string) error {
	if !output.WantsObjects(cmd) {
		_, err := fmt.Fprintln(cmd.ErrOrStderr(), said)
		return err
	}
	info, err := log.Info(ctx)
	if err != nil {
		return err
	}
	return output.Object(cmd, makeLogJSON(info))
}
