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
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/notice"
	"github.com/wpd-io/wpd/wal/offline"
)

// Log finds a log by its name.
func Log(ctx context.Context, c *wpd.Client, name string) (*wpd.Log, error) {
	log, err := c.Log(ctx, name)
	if !errors.Is(err, wpd.ErrNotFound) {
		return log, err
	}
	if hasPartition(ctx, c, name, 0) {
		return nil, exit.Advise(topicError{err}, exit.TryPartition)
	}
	return nil, AdviseMissing(ctx, c, err, name, "wpd log list shows what is there")
}

// topicError marks the error for a log that was not found because its name is a topic's.
type topicError struct{ error }

func (e topicError) Unwrap() error { return e.error }

// IsTopic reports whether Log or Partition failed because the name is a topic's.
func IsTopic(err error) bool { return errs.Has[topicError](err) }

// hasPartition reports whether name is a topic with that partition. A failure counts as no: see partitionCheckWait.
func hasPartition(ctx context.Context, c *wpd.Client, name string, partition int) bool {
	if fsm.CheckName(name) != nil { // such as clicks~0
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, partitionCheckWait)
	defer cancel()
	_, err := c.Log(ctx, fsm.PartitionName(name, partition))
	return err == nil
}

// partitionCheckWait bounds the search for a partition. A node answers at once if it has
// one. It asks the leader before it says that there is none, and a read must work without a leader.
const partitionCheckWait = time.Second

// Partition is Log for a command that covers one partition. A topic that began with one
// partition has the same name as its partition 0, so that name is refused once the topic has grown.
// It also applies checkImport.
func Partition(ctx context.Context, cmd *cobra.Command, c *wpd.Client, name string) (*wpd.Log, error) {
	log, err := Log(ctx, c, name)
	if err != nil {
		return nil, err
	}
	checking, cancel := context.WithTimeout(ctx, partitionCheckWait)
	defer cancel()
	importing := isImporting(checking, c, name)
	if hasPartition(checking, c, name, 1) {
		if err := refuseGrownTopic(cmd, name); err != nil {
			return nil, err
		}
	}
	// That search has made a lagging node catch up, so the name may lead to a newer log.
	switch newest, err := Log(ctx, c, name); {
	case err != nil:
		return nil, err
	case newest.ID() != log.ID():
		return Partition(ctx, cmd, c, name)
	}
	if !importing {
		return log, nil
	}
	var info wpd.LogInfo
	if mustReadAll(cmd) { // only then does the source matter
		if info, err = log.KnownInfo(ctx); err != nil || !info.Importing {
			return log, err
		}
	}
	return log, checkImport(cmd, name, info.ImportSource)
}

// PartitionInBucket is Partition without a node.
func PartitionInBucket(cmd *cobra.Command, b *offline.Bucket, ref string) (*offline.Log, error) {
	log, err := b.Find(ref)
	if err == nil && log.Import.Active() {
		err = checkImport(cmd, ref, log.Import.Source)
	}
	if err == nil && log.MayBeIncomplete {
		notice.OnlyInJournals(cmd.ErrOrStderr(), "log "+ref)
	}
	if fsm.CheckName(ref) != nil {
		return log, err
	}
	if errors.Is(err, wpd.ErrNotFound) && hasPartitionAfter(b, ref, 0) {
		return nil, exit.Advise(err, exit.TryPartition)
	}
	if err == nil && hasPartitionAfter(b, ref, log.ID) { // an older one is of a deleted topic
		err = refuseGrownTopic(cmd, ref)
	}
	return log, err
}

// hasPartitionAfter reports whether the bucket has a partition of the topic with a higher id.
func hasPartitionAfter(b *offline.Bucket, name string, id wpd.LogID) bool {
	return slices.ContainsFunc(b.Logs(), func(l *offline.Log) bool {
		topic, _ := fsm.SplitPartition(l.Name)
		return topic == name && l.ID > id
	})
}

// refuseGrownTopic only warns if the command has --strict=false.
func refuseGrownTopic(cmd *cobra.Command, topic string) error {
	why := fmt.Errorf("%s is a topic with several partitions, and this command covers only one", topic)
	if strict, err := cmd.Flags().GetBool("strict"); err == nil && !strict {
		fmt.Fprintln(cmd.ErrOrStderr(), "warning:", why)
		return nil
	}
	try := fmt.Sprintf("name one of them, as %s, %s and so on", fsm.PartitionName(topic, 0), fsm.PartitionName(topic, 1))
	if command := exit.TopicCommand(cmd); command != "" {
		try = command + " for the whole topic, or " + try
	}
	return exit.Advise(exit.WithCode(exit.Usage, why), try)
}
