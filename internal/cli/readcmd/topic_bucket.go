package readcmd

import (
	"context"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/offline"
)

// readBucket reads a topic from a bucket alone. s and q are the results of query.
func (c *topicReadCommand) readBucket(cmd *cobra.Command, url string, s *RunOptions, q topicio.Query) (err error) {
	if s.Follow || s.Linearizable {
		return exit.Usagef(cmd, "a direct read from the bucket cannot follow a topic or wait for its records: --follow and --linearizable need a server, or --data-dir")
	}
	if s.Where != "" {
		if s.Filter, err = filter.Compile(q.Where); err != nil {
			return exit.UsageError(cmd, err)
		}
	}
	var offsets map[int]cmdline.Place
	if q.FromEach != nil {
		if offsets, err = parsePartitionOffsets(c.from); err != nil {
			return exit.UsageError(cmd, err)
		}
	}
	return connect.WithOfflineBucket(cmd, url, s.newProgress(), func(ctx context.Context, b *offline.Bucket) error {
		logs, err := lookup.TopicInBucket(cmd, b, s.Name)
		if err != nil {
			return err
		}
		if err := lookup.CheckPartitionsOf(lookup.LogName(s.Name), len(logs), append(slices.Sorted(maps.Keys(offsets)), q.Partitions...)...); err != nil {
			return err
		}
		var partitions []bucketPartition
		for number, log := range logs {
			p := bucketPartition{Number: number, Log: log, From: s.From}
			if place, given := offsets[number]; given {
				p.From = place
			}
			if q.Partitions == nil || slices.Contains(q.Partitions, number) {
				partitions = append(partitions, p)
			}
		}
		if len(partitions) > 1 {
			memory.PrepareBuffers(topicReadHeap)
		}
		return readTopicFromBucket(ctx, b, partitions, s)
	})
}
