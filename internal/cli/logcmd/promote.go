package logcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/wal/importing"
)

func newLogPromoteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "promote LOG",
		Short: "End an import, and keep what has arrived",
		Long: `Make an importing log an ordinary one, for good. For a topic or one of its partitions,
this promotes all partitions.

An import that runs to its end does this itself. Use the command to give up an unfinished
one and keep its entries: it cannot be resumed afterwards. Holds stay. -o json prints
the changed log.

For a mirror's topic, use wpd mirror promote, which first checks the source and copies the
rest. This command does neither, so it asks. Without a terminal it then requires --yes.`,
		Example: `  wpd log promote orders`,
	}
	cmdline.AddYesFlag(cmd)
	return logCommand(cmd, func(ctx context.Context, c *wpd.Client, name string) error {
		log, err := c.Log(ctx, fsm.PartitionName(name, 0))
		if errors.Is(err, wpd.ErrNotFound) {
			log, err = lookup.Log(ctx, c, name)
		}
		if err != nil {
			return err
		}
		topic, _ := fsm.SplitPartition(name)
		if err := confirmMirrored(ctx, cmd, log, topic); err != nil {
			return err
		}
		imports := c.Service().Imports()
		if err := imports.Promote(ctx, log.ID()); err != nil {
			return err
		}
		return tellLog(ctx, cmd, log, fmt.Sprintf("%s takes ordinary appends", topic))
	})
}

// confirmMirrored asks before a mirror's copy is promoted without a look at its source.
func confirmMirrored(ctx context.Context, cmd *cobra.Command, log *wpd.Log, topic string) error {
	info, err := log.KnownInfo(ctx)
	if err != nil || !info.Importing || !importing.IsMirrored(info.ImportSource) {
		return err
	}
	what := topic + " is a mirror's copy, which wpd mirror promote would check and complete; this command gives up the records and offsets that are not copied yet"
	return cmdline.Confirm(ctx, cmd, what, topic)
}
