package exportcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/export"
	"github.com/wpd-io/wpd/wal/offline"
)

// bucketLogs makes the sources of logs in a bucket.
type bucketLogs func(*offline.Log) export.Source

// withBucket calls f with the logs of a bucket alone.
func (c *exportCommand) withBucket(cmd *cobra.Command, url string, say *output.Progress, f func(context.Context, *offline.Bucket, bucketLogs) error) error {
	if c.follow && connect.HasAt(cmd) {
		return exit.Usagef(cmd, "--at and --follow exclude each other: a run of a backup gets no new entries")
	}
	return connect.WithOfflineBucket(cmd, url, say, func(ctx context.Context, b *offline.Bucket) (err error) {
		if b.Cluster() == "" {
			return exit.Advise(exit.WithCode(exit.DataLoss, errors.New("no object in the bucket names its cluster, which an export must record")),
				exit.TryVerify+"; wpd read --bucket works without cluster.json")
		}
		keys, closeKeys, err := connect.OfflineKeys(ctx, cmd)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, closeKeys()) }()
		store, err := connect.OpenExistingBucket(ctx, url)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, store.Close()) }()
		again := offline.Options{Keys: keys}
		if run, isCopy := b.BackupRun(); isCopy && connect.HasAt(cmd) {
			again.At = run.Time
		}
		return f(ctx, b, func(log *offline.Log) export.Source { return export.FromBucket(b, log, store, again) })
	})
}

func (c *exportCommand) runTopicInBucket(cmd *cobra.Command, url, name string, cfg export.Config) error {
	if c.follow {
		return exit.Usagef(cmd, "a direct read from the bucket cannot follow a topic: --follow needs a server, or --data-dir")
	}
	say := output.NewProgress(cmd)
	return c.withBucket(cmd, url, say, func(ctx context.Context, b *offline.Bucket, sourceOf bucketLogs) error {
		logs, err := lookup.TopicInBucket(cmd, b, name)
		if err != nil {
			return err
		}
		cfg.Identity = export.Identity{Cluster: b.Cluster(), Log: lookup.LogName(name), ID: logs[0].ID}
		c.noteTransactions(logs...)
		return c.exportTopic(ctx, cmd, name, cfg, say, bucketTopic{command: c, bucket: b, logs: logs, sourceOf: sourceOf})
	})
}

// bucketTopic is an export.TopicSource.
type bucketTopic struct {
	command  *exportCommand
	bucket   *offline.Bucket
	logs     []*offline.Log
	sourceOf bucketLogs
}

func (t bucketTopic) Partitions(context.Context) (int, error) { return len(t.logs), nil }

func (t bucketTopic) Partition(ctx context.Context, partition int) (export.Source, wpd.LSN, error) {
	log := t.logs[partition]
	from, err := t.command.startInBucket(ctx, t.bucket, log)
	if err != nil {
		return nil, 0, fmt.Errorf("find the start: %w", err)
	}
	return t.sourceOf(log), from, nil
}
