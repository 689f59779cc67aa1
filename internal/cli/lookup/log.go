package lookup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/wal/offline"
)

// Log finds a log by its name.
func Log(ctx context.Context, c *wpd.Client, name string) (*wpd.Log, error) {
	log, err := c.Log(ctx, name)
	if errors.Is(err, wpd.ErrNotFound) {
		err = AdviseMissing(ctx, c, err, name, "wpd log list shows what is there")
	}
	return log, err
}

// partitionCheckWait bounds the search for a second partition. A node answers at once if it has
// one. It asks the leader before it says that there is none, and a read must work without a leader.
const partitionCheckWait = time.Second

// Partition is Log for a command that covers one partition. A topic that began with one
// partition has the same name as its partition 0, so it warns if the user may mean all of them.
// It also warns of an unfinished import.
func Partition(ctx context.Context, cmd *cobra.Command, c *wpd.Client, name string) (*wpd.Log, error) {
	log, err := Log(ctx, c, name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, partitionCheckWait)
	defer cancel()
	if isImporting(ctx, c, name) {
		warnOfImport(cmd, name)
	}
	if fsm.CheckName(name) != nil { // a name such as clicks~0 is clear
		return log, nil
	}
	if _, err := c.Log(ctx, fsm.PartitionName(name, 1)); err == nil {
		warnOfPartitions(cmd, name)
	}
	return log, nil
}

// PartitionInBucket is Partition without a node.
func PartitionInBucket(cmd *cobra.Command, b *offline.Bucket, ref string) (*offline.Log, error) {
	log, err := b.Find(ref)
	if err == nil && log.Import.Active() {
		warnOfImport(cmd, ref)
	}
	if err == nil && log.MayBeIncomplete {
		notice.OnlyInJournals(cmd.ErrOrStderr(), "log "+ref)
	}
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
