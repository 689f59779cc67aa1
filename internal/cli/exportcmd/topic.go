package exportcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/internal/tools/export"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/filter"
)

// NewTopicCommand returns wpd topic export.
func NewTopicCommand() *cobra.Command {
	var c exportCommand
	cmd := &cobra.Command{
		Use:   "export TOPIC --to DIR|URL",
		Short: "Export all partitions of a topic to Parquet files",
		Long: `Write the committed records of a topic to Parquet files, for DuckDB, Spark or Trino. The
columns are partition, offset, key, timestamp, headers, value, tombstone, timestamp_ms
and time, which is when the record was appended. The files are named
part=N/day=YYYY-MM-DD/FIRST-LAST.parquet, by the partition, the day of the append in UTC
and their offsets.

The destination must be empty, or hold an earlier export of this topic. A run adds exactly
what is missing there, also after a crash or beside another run. With --follow, the
command adds new records and new partitions every --flush-interval. When it is
interrupted, it exports what has arrived and ends.

A run exports what is left, and fails if records were trimmed or lost, or tombstones
expired, before it read them. Lost records give exit code 7.

--json-columns, --where and --skip-lost work as in wpd export. With --bucket and without
--data-dir, the command reads a bucket or a backup directly; --at chooses a run of the backup.`,
		Example: `  wpd topic export clicks --to clicks-export
  duckdb -c "SELECT partition, count(*) FROM 'clicks-export/*/*/*.parquet' GROUP BY ALL"
  wpd topic export clicks --to recent --from -7d --json-columns
  wpd topic export clicks --to 's3://our-lake?prefix=clicks/' --follow`,
		ValidArgsFunction: lookup.CompleteTopics,
	}
	c.define(cmd, c.runTopic)
	cmd.Flags().StringVar(&c.from, "from", "0", "leave out each partition's records before this offset, or appended before a time such as -7d")
	return cmd
}

// parseExportStart is cmdline.ParseLSNOrTime, with an offset in place of the LSN.
func parseExportStart(s string, now time.Time) (cmdline.Place, error) {
	digits, notNumber := cmdline.WholeNumber(s)
	if offset, err := strconv.ParseUint(digits, 10, 63); notNumber == nil && err == nil {
		return cmdline.Place{Kind: cmdline.PlaceLSN, N: offset + 1}, nil
	}
	if _, err := cmdline.ParseTime(s, now); notNumber == nil || errors.Is(err, syntax.ErrTimeSyntax) {
		return cmdline.Place{}, fmt.Errorf("--from is %q; want an offset (the first is 0), or %s", s, syntax.TimeForms)
	}
	return cmdline.ParseLSNOrTime("from", s, now)
}

func (c *exportCommand) runTopic(cmd *cobra.Command, name string) (err error) {
	cfg, err := c.parse(cmd, export.ParseTopicColumns)
	if err == nil && cfg.Filter != nil {
		cfg.Filter, err = filter.Compile(filter.ForRecords(c.where))
	}
	if err == nil {
		c.start, err = parseExportStart(c.from, time.Now())
	}
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	cmdline.SayZone(cmd, "from")
	if bucket := connect.OfflineURL(cmd); bucket != "" {
		return c.runTopicInBucket(cmd, bucket, name, cfg)
	}
	ctx, client, cluster, done, err := connect.ClientAndCluster(cmd)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, done()) }()
	topic, err := lookup.Topic(ctx, cmd, client, name)
	if err != nil {
		return err
	}
	cfg.Identity = export.Identity{Cluster: cluster, Log: topic.Name, ID: topic.Partitions[0].ID()}
	if err := c.awaitTransactions(ctx, topic.Partitions...); err != nil {
		return err
	}
	stop, err := c.keepAlive(ctx, topic.Partitions[0]) // a stream is a topic with one partition
	if err != nil {
		return err
	}
	defer stop()
	return c.exportTopic(ctx, cmd, name, cfg, output.NewProgress(cmd), exportedTopic{topic, c.start})
}

func (c *exportCommand) exportTopic(ctx context.Context, cmd *cobra.Command, name string, cfg export.Config, say *output.Progress, topic export.TopicSource) error {
	return c.withDestination(ctx, cmd, cfg, say, func(cfg export.Config) error {
		x := export.NewTopic(cfg, topic)
		err := c.drive(ctx, x, say)
		r := x.Report()
		lost := 0
		if err != nil && !r.Started() {
			return err
		}
		for _, p := range r.Partitions {
			lost += len(p.Lost)
			if p.OpenTransaction && err == nil {
				fmt.Fprintf(cmd.ErrOrStderr(), "note: partition %d ends at offset %d, before an open transaction; see wpd transaction list\n", p.Partition, *p.End)
			}
		}
		return errors.Join(c.exportError(ctx, cmd, x, err, "topic "+name, r.Files, lost),
			output.Result(cmd, r, func(w io.Writer, ink output.Ink) error { return printTopicExport(w, ink, r) }))
	})
}

// exportedTopic is an export.TopicSource.
type exportedTopic struct {
	topic *topicio.Topic
	start cmdline.Place
}

func (s exportedTopic) Partitions(ctx context.Context) (int, error) {
	if err := s.topic.Refresh(ctx); errors.Is(err, wpd.ErrDeleted) {
		return 0, exit.WithCode(exit.NotFound, fmt.Errorf("topic %s was deleted", s.topic.Name))
	} else if err != nil {
		return 0, fmt.Errorf("topic %s: %w", s.topic.Name, err)
	}
	return len(s.topic.Partitions), nil
}

func (s exportedTopic) Partition(ctx context.Context, partition int) (export.Source, wpd.LSN, error) {
	log := s.topic.Partitions[partition]
	from, err := s.start.LSNIn(ctx, log)
	return export.FromLog(log), from, err
}

func printTopicExport(w io.Writer, ink output.Ink, r export.TopicReport) error {
	fields := exportFields(output.Plural(int(r.Entries), "record"), r.Counts, r.To, r.Filter)
	fields = append(fields, [2]string{"partitions", output.Count(len(r.Partitions))})
	for _, p := range r.Partitions {
		for _, offsets := range p.Trimmed {
			fields = append(fields, [2]string{"trimmed", fmt.Sprintf("partition %d, offsets %v, not exported", p.Partition, offsets)})
		}
		for _, offsets := range p.Lost {
			fields = append(fields, [2]string{"lost", ink.Red(fmt.Sprintf("partition %d, offsets %v, not exported", p.Partition, offsets))})
		}
		if p.MissedDeletions {
			fields = append(fields, [2]string{"expired", fmt.Sprintf("partition %d, tombstones that may not be exported", p.Partition)})
		}
	}
	return printWithColumns(w, ink, fields, r.Columns, r.Total)
}
