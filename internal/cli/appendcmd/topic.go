package appendcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/logconfig"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/topics"
)

// topicAppendCommand is what the flags and arguments of wpd topic append say.
type topicAppendCommand struct {
	appendCommand
	partition      int // -1: any
	keepPartitions bool
	formatGiven    bool
	partitioner    string
	hash           topicio.Hash // what partitioner says
	searchKeys     bool
}

// NewTopicCommand returns wpd topic append.
func NewTopicCommand() *cobra.Command {
	var c topicAppendCommand
	cmd := &cobra.Command{
		Use:   "append TOPIC [FILE]",
		Short: "Append records to a topic, partitioned by key",
		Long: `Append records to a topic from FILE or stdin, by default one per line. A key goes to the
partition that --partitioner chooses, by default as in Kafka's Java client. Records without
a key go to one partition after another, 16 KiB at a time. Each partition keeps the order
of the input. If the server goes away, the command waits up to --patience for it, and
stores nothing twice.

A tombstone also goes to every other partition that holds a value of its key. The command
reads the topic to find those, unless --partition or --keep-partitions is given.

Formats:
  lines   each line is a value or, with --key-separator, a key and a value. A line ends
          with LF or CRLF, and a byte order mark at its start is not part of it
  json    one object a line, as wpd topic read prints it: {"key":"k","value":"v"}, and
          optionally headers and timestamp. A value that is not a string is stored as it
          is written, and null makes a tombstone. key_b64 and value_b64 take any bytes.
          offset and time are ignored, and so is partition without --keep-partitions
  length  each value preceded by its length as 4 big-endian bytes
  whole   the whole input is one value

The topic's settings apply as to a Kafka producer: a compacted topic needs keys, and
max.message.bytes and the limits on timestamps hold. With --format json or --compress,
a record only has to fit after compression.

The command prints a summary on stderr. With -o json it prints what is acknowledged, as
{"partition":…,"first_offset":…,"count":…}; first_offset is -1 if a retry has left it
unknown. After an error it lists the lines that are stored, and the exit code is 6 if any
may be.`,
		Example: `  echo user-7=login | wpd topic append clicks --key-separator =
  wpd topic append clicks clicks.ndjson --format json
  wpd topic append prices --key apple --tombstone
  wpd topic read old -o json | wpd topic append new --format json`,
		Args: cobra.RangeArgs(1, 2),
		ValidArgsFunction: func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 0 {
				return lookup.CompleteTopics(cmd, args, prefix)
			}
			return lookup.CompleteLogThenFile(cmd, args, prefix)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			c.takeArgs(args)
			c.formatGiven = cmd.Flags().Changed("format")
			return c.run(cmd)
		},
	}
	f := cmd.Flags()
	f.StringVar(&c.format, "format", "lines", "input format: "+output.OneOf(entryformat.ForAppend))
	f.StringArrayVarP(&c.headers, "header", "H", nil, "add the header KEY=VALUE to every record; may be repeated")
	f.IntVarP(&c.partition, "partition", "p", 0, "append all records to this partition, whatever their keys")
	f.BoolVar(&c.keepPartitions, "keep-partitions", false, `append each record to the "partition" that its JSON names`)
	f.StringVar(&c.partitioner, "partitioner", "murmur2", "how a key chooses its partition: murmur2 (Java), crc32 (librdkafka, kcat) or fnv1a (Sarama)")
	f.BoolVar(&c.searchKeys, "search-keys", true, "read the topic, and send each tombstone also to the other partitions that hold its key")
	f.StringVar(&c.compress, "compress", "none", "compress batches: none, s2 (fast) or zstd (small)")
	f.DurationVar(&c.patience, "patience", time.Minute, "give up after this long without an acknowledgement (0: never)")
	c.keys.add(cmd)
	connect.AddFlags(cmd)
	cmdline.CompleteValues(cmd, "format", entryformat.ForAppend...)
	cmdline.CompleteValues(cmd, "compress", "none", "s2", "zstd")
	cmdline.CompleteValues(cmd, "partitioner", "murmur2", "crc32", "fnv1a")
	return cmd
}

func (c *topicAppendCommand) checkPartitioning(cmd *cobra.Command) (err error) {
	if c.hash, err = topicio.ParseHash(c.partitioner); err != nil {
		return fmt.Errorf("--partitioner %w", err)
	}
	switch given := cmd.Flags().Changed("partition"); {
	case c.partition < 0:
		return fmt.Errorf("--partition is %d; want a number from 0", c.partition)
	case c.keepPartitions && (given || c.format != "json"):
		return errors.New("--keep-partitions needs --format json, and excludes --partition")
	case cmd.Flags().Changed("partitioner") && (given || c.keepPartitions):
		return errors.New("--partitioner excludes --partition and --keep-partitions")
	case !given:
		c.partition = -1
	}
	return nil
}

func (c *topicAppendCommand) run(cmd *cobra.Command) error {
	headers, err := cmdline.ParseHeaders(c.headers)
	if err = cmp.Or(err, c.keys.check(cmd, c.format), c.checkPartitioning(cmd)); err != nil {
		return exit.UsageError(cmd, err)
	}
	o, err := c.options(cmd, headers)
	if err = cmp.Or(err, c.check(cmd, entryformat.ForAppend), lookup.CheckTopicName(cmd, c.log)); err != nil {
		return err
	}
	in, err := c.open(cmd)
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // it was read only
	ctx, client, admin, done, err := connect.ClientAndAdmin(cmd)
	if err != nil {
		return err
	}
	topic, config, err := c.findTopic(ctx, cmd, client, admin)
	if err != nil {
		_ = done() // its error would say the same once more
		return err
	}
	o.GCStatus = client.GCStatus
	return appendToTopic(ctx, topic, admin, in, done, topicOptions{
		runOptions:     o,
		Config:         config,
		Partition:      c.partition,
		KeepPartitions: c.keepPartitions,
		Hash:           c.hash,
		SearchKeys:     c.searchKeys,
		FormatGiven:    c.formatGiven,
		Compress:       c.compress,
	})
}

// findTopic returns the topic with its settings. It refuses a --partition that the topic does not have.
func (c *topicAppendCommand) findTopic(ctx context.Context, cmd *cobra.Command, logs *wpd.Client, admin *client.Admin) (_ *topicio.Topic, config topics.Config, _ error) {
	described, _, err := admin.Topic(ctx, lookup.LogName(c.log)) // a wpd.Client does not tell the Kafka settings
	if errors.Is(err, wpd.ErrNotFound) {
		return nil, config, lookup.AdviseMissing(ctx, logs, err, lookup.LogName(c.log), "wpd topic create "+c.log+" makes it")
	}
	if err != nil {
		return nil, config, err
	}
	topic, err := lookup.Topic(ctx, cmd, logs, c.log)
	if err != nil {
		return nil, config, err
	}
	if uint64(topic.Info.ID) != described.GetId() {
		return nil, config, fmt.Errorf("topic %s: %w", c.log, wpd.ErrDeleted)
	}
	config = topics.Config{LogConfig: rpc.ConfigFrom(described.GetConfig()), Settings: logconfig.SettingsOf(described)}
	return topic, config, lookup.CheckPartitions(topic, max(c.partition, 0))
}
