package readcmd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/frontend/syntax"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/filter"
)

// topicReadCommand is what the flags of wpd topic read and tail say.
type topicReadCommand struct {
	readCommand
	partitions []string
}

// topicReadHeap is about the most that a read of many partitions uses.
const topicReadHeap = 512 << 20

const topicReadLong = `--where keeps the records for which a CEL expression is true. It can use key (a string, or
null), text and json (the value), headers, tombstone, offset, size, timestamp (the
producer's) and time (of the append). The server filters. --limit counts the matches of all
partitions together.

Formats:
  lines   each value followed by a newline. --key-separator puts the key in front; a
          tombstone is its key alone
  json    one object per line: partition, offset, timestamp (in milliseconds), time, key,
          value, tombstone and headers. A key or value may be null; if it is not UTF-8, it
          is in key_b64 or value_b64. wpd topic append --format json accepts this format
  length  each value preceded by its length as 4 big-endian bytes
  raw     the values with no separator

-o json means --format json. Only committed records are read. Lost records are reported on
stderr and skipped, and the exit code is 7. A read that is stopped says how to go on.`

// NewTopicCommand returns wpd topic read.
func NewTopicCommand() *cobra.Command {
	var c topicReadCommand
	cmd := &cobra.Command{
		Use:   "read TOPIC",
		Short: "Read the records of all partitions of a topic",
		Long: `Write the records that a topic has now to stdout, ordered by the time of their append, then
by partition and offset. With --follow, new records follow in the order of their arrival.

--from sets the start in each partition: earliest, latest, an offset, -N (its last N
records), a time, or -5m (that long ago). A list such as 0=17,1=40 gives partitions their
own offsets, and the others start at their earliest. --from and --until mean the time of
the append. To select by the producer's timestamp, use --where.

With --bucket and without --data-dir, the command reads a bucket or a backup directly, as
wpd read does. --at chooses a run of the backup.

` + topicReadLong,
		Example: `  wpd topic read clicks -o json
  wpd topic read clicks --from -1h --where 'key == "user-7"'
  wpd topic read clicks --partition 3 --from 1200 --limit 10
  wpd topic read prices --key-separator =`,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd) },
	}
	c.addFlags(cmd)
	connect.AddKeyFlags(cmd)
	connect.AddBucketAtFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&c.from, "from", "earliest", "where to start in each partition: "+topicStarts)
	f.BoolVarP(&c.follow, "follow", "f", false, "wait for new records, also in partitions that are added")
	return cmd
}

const topicStarts = "earliest, latest, an offset, a list such as 0=17,1=40, -N, a time such as 2026-01-31T15:04:05Z, or -5m"

// NewTopicTailCommand returns wpd topic tail.
func NewTopicTailCommand() *cobra.Command {
	c := topicReadCommand{readCommand: readCommand{follow: true}}
	var last uint64
	cmd := &cobra.Command{
		Use:   "tail TOPIC",
		Short: "Follow all partitions of a topic from their ends",
		Long: `Write new records of a topic to stdout as they arrive, each partition in its order. This is
wpd topic read --follow, starting at the end of each partition or, with -n, that many
records before it. The command also reads partitions that are added, and continues across
server restarts. It fails when the topic is deleted.

` + topicReadLong,
		Example: `  wpd topic tail clicks
  wpd topic tail clicks -n 10 -o json
  wpd topic tail clicks --from -5m --where 'key.startsWith("eu/")'`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if last > 0 && cmd.Flags().Changed("from") {
				return exit.Usagef(cmd, "-n and --from both set the start; give one of them")
			} else if last > 0 {
				c.from = fmt.Sprintf("-%d", last)
			}
			return c.run(cmd)
		},
	}
	c.addFlags(cmd)
	cmd.Flags().StringVar(&c.from, "from", "latest", "where to start in each partition: "+topicStarts)
	cmd.Flags().Uint64VarP(&last, "lines", "n", 0, "start this many records before the end of each partition")
	return cmd
}

func (c *topicReadCommand) addFlags(cmd *cobra.Command) {
	cmd.Args, cmd.ValidArgsFunction = cobra.ExactArgs(1), lookup.CompleteTopics
	f := cmd.Flags()
	f.StringSliceVarP(&c.partitions, "partition", "p", nil, "read only these partitions, such as 3 or 0,2")
	f.Uint64Var(&c.to, "to", 0, "stop before this offset in each partition")
	f.StringVar(&c.until, "until", "", "stop before the records appended at or after this time: a time, or -5m")
	f.Uint64Var(&c.limit, "limit", 0, "stop after this many records in all (0: no limit)")
	f.BoolVar(&c.linearizable, "linearizable", true, linearizableUsage)
	f.StringVar(&c.format, "format", "lines", "output format: "+output.OneOf(entryformat.ForRead))
	f.Var(&c.separator, "key-separator", `begin each line with the record's key and this text; \t is a tab`)
	f.BoolVar(&c.strict, "strict", true, strictUsage)
	c.filter.add(cmd)
	connect.AddFlags(cmd)
	cmdline.CompleteValues(cmd, "format", entryformat.ForRead...)
}

// query makes sense of the flags. Offsets are its own matter, and it leaves the rest to wpd read.
func (c topicReadCommand) query(cmd *cobra.Command, now time.Time) (s RunOptions, q topicio.Query, err error) {
	from, tombstonesFrom := cmdline.CutTombstonesFrom(c.from)
	offset, notOffset := strconv.ParseUint(from, 10, 63)
	if cmd.Flags().Changed("to") {
		if notOffset == nil && c.to < offset {
			return s, q, fmt.Errorf("--to %d lies before --from %d", c.to, offset)
		}
		c.to = min(c.to, math.MaxInt64) + 1
	}
	if notOffset == nil {
		c.from = strconv.FormatUint(offset+1, 10)
	} else if strings.Contains(c.from, "=") {
		offsets, err := parsePartitionOffsets(c.from)
		if err != nil {
			return s, q, err
		}
		q.FromEach = make(map[int]wpd.Position)
		for p, place := range offsets {
			q.FromEach[p] = place.Position()
		}
		c.from = "earliest"
	}
	s, err = c.parse(cmd, now)
	onlyValidAsLSN := s.From.Kind == cmdline.PlaceLSN && notOffset != nil
	if errors.Is(err, syntax.ErrStartSyntax) || onlyValidAsLSN {
		return s, q, fmt.Errorf("--from is %q; want %s", c.from, topicStarts)
	}
	if err != nil {
		return s, q, err
	}
	s.From.TombstonesFrom = tombstonesFrom
	q.From = s.From.Position()
	q.Since = s.From.Time
	q.To = s.To
	q.Until = s.Until
	q.Limit = s.Limit
	q.Where = filter.ForRecords(s.Where)
	q.CountOnly = s.CountOnly
	q.Follow = s.Follow
	q.ByDefault = s.isDefaultLevel()
	q.Linearizable = s.Linearizable || q.ByDefault
	if cmd.Flags().Changed("partition") && len(c.partitions) == 0 {
		c.partitions = []string{""}
	}
	for _, text := range c.partitions {
		p, err := strconv.ParseUint(strings.TrimSpace(text), 10, 31)
		if err != nil {
			return s, q, fmt.Errorf("--partition is %q; want numbers from 0, such as 3 or 0,2", text)
		}
		q.Partitions = append(q.Partitions, int(p))
	}
	slices.Sort(q.Partitions)
	q.Partitions = slices.Compact(q.Partitions)
	return s, q, nil
}

func parsePartitionOffsets(list string) (map[int]cmdline.Place, error) {
	starts := make(map[int]cmdline.Place)
	for item := range strings.SplitSeq(list, ",") {
		left, right, _ := strings.Cut(strings.TrimSpace(item), "=")
		p, errPartition := strconv.ParseUint(left, 10, 31)
		right, tombstonesFrom := cmdline.CutTombstonesFrom(right)
		offset, errOffset := strconv.ParseUint(right, 10, 63)
		if _, twice := starts[int(p)]; twice || errPartition != nil || errOffset != nil {
			return nil, fmt.Errorf("--from has %q; want PARTITION=OFFSET, at most once for each partition", item)
		}
		starts[int(p)] = cmdline.Place{Kind: cmdline.PlaceLSN, N: offset + 1, TombstonesFrom: tombstonesFrom}
	}
	return starts, nil
}

func (c *topicReadCommand) run(cmd *cobra.Command) error {
	s, q, err := c.query(cmd, time.Now())
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	cmdline.SayZone(cmd, "from", "until")
	if bucket := connect.OfflineURL(cmd); bucket != "" {
		return c.readBucket(cmd, bucket, &s, q)
	}
	return connect.WithClient(cmd, func(ctx context.Context, client *wpd.Client) error {
		t, err := lookup.Topic(ctx, cmd, client, s.Name)
		if err != nil {
			return err
		}
		if err := lookup.CheckPartitions(t, append(slices.Sorted(maps.Keys(q.FromEach)), q.Partitions...)...); err != nil {
			return err
		}
		if len(t.Partitions) > 1 {
			memory.PrepareBuffers(topicReadHeap)
		}
		return readFromTopic(ctx, t, q, &s)
	})
}
