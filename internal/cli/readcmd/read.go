package readcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/entryformat"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/lookup"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/offline"
)

// readCommand is what the flags of wpd read and wpd tail say.
type readCommand struct {
	from, until, format  string
	prefix               string
	to, limit            uint64
	follow, linearizable bool
	strict, backward     bool
	maxLag               time.Duration
	separator            entryformat.Separator
	cursor               cursorFlags
	filter               filterFlags
	subscription         subscriptionFlags
}

const readFormatsLong = `Formats:
  lines   each entry followed by a newline. The final newline is left out if the last
          entry came from an input that ended without one, except with --follow or on
          a terminal. --key-separator puts the key in front; a tombstone is its key alone
  length  each entry preceded by its length as 4 big-endian bytes
  json    one object per line: lsn, time, headers, and data (data_b64 if it is not
          UTF-8), and key and tombstone where they apply; wpd append --format json
          accepts this format
  raw     the entries with no separator

-o json means --format json. -o yaml prints the same keys, one document per entry.

A large value (see wpd append --format value) is streamed as one entry, in JSON as data_b64.
--from LSN --limit 1 --format raw writes just that value. If a value breaks off, the read fails.
A read that continues after lost entries leaves out each value that has lost a part.
--count reads no values, so it counts those too.

Lost entries are reported on stderr. A read without a cursor continues after them. The
exit code is 7. A timeout or an outage gives exit code 5 before the first entry, and 6 after it.`

// NewCommand returns wpd read.
func NewCommand() *cobra.Command {
	var c readCommand
	cmd := &cobra.Command{
		Use:   "read LOG",
		Short: "Read the entries of a log, or of all logs under a prefix",
		Long: `Write the entries of a log to stdout, in order, up to its current end. With --follow,
keep writing new entries as they arrive, until the log is closed.

--from sets the start: earliest, tail or latest (new entries only), an LSN, -N (the
last N entries), a time (2026-01-31T15:04:05Z; "2026-01-31 15:04" and 2026-01-31 are
local time), or -5m or -7d (that long ago). A relative time
uses this machine's clock, while entries carry the server's time. --to stops before
an LSN, and --until before a time. With --follow, a start in the future is waited for,
and the command ends at --until even if no entry comes. If no node answers then, it waits
for one, because earlier entries may be unread.

--backward reads newest first, from the end of the log or from the entry before --from.
It ends with the oldest entry, or with the one at --to or --until. For the next page, give
the last LSN of this one as --from. It needs a server or --data-dir.

With --bucket and without --data-dir, the command reads the bucket directly. It needs
no server, node or data directory, writes nothing, and can run while nodes write. LOG
then names the newest log of that name; NAME@ID or @ID selects a specific one. The
command knows deletions and trims as of the bucket's newest checkpoint, so it may still
return entries that were removed since. It returns what is uploaded, and warns if
journals may have more. A lost object makes it fail, and so does an open transaction,
except in a backup.

` + readPrefixLong + readFilterLong + readCursorLong + readSubscriptionLong + readFormatsLong,
		Example: `  wpd read orders
  wpd read orders --from -100 --format json | jq .data
  wpd read orders --backward --limit 50 --format json
  wpd read orders --from 2026-01-31T00:00:00Z --until 2026-02-01T00:00:00Z
  wpd read orders --from 1000 --to 2000 --format length > part
  wpd read orders --where 'json.total > 100 && headers["region"] == "eu"'
  wpd read orders --from -1h --where 'text.contains("refund")' --count
  wpd read orders --cursor billing --follow --exec ./bill.sh
  wpd read --prefix account/ --follow -o json
  wpd read --prefix job/ --subscription workers --follow --exec ./handle.sh --concurrency 4
  wpd read --bucket file:///var/lib/wpd/objects orders`,
		Args:              logOrPrefix,
		ValidArgsFunction: lookup.CompleteLogs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.subscription.check(cmd); err != nil {
				return exit.UsageError(cmd, err)
			}
			if c.subscription.name != "" {
				return c.runWorker(cmd)
			}
			if cmd.Flags().Changed("prefix") {
				return c.runPrefix(cmd)
			}
			return c.run(cmd)
		},
	}
	c.addFlags(cmd)
	c.subscription.add(cmd)
	connect.AddBucketAtFlag(cmd)
	f := cmd.Flags()
	f.StringVar(&c.from, "from", "earliest", "where to start: earliest, tail, LSN, -N, a time, or -5m; with --prefix: earliest, tail or a position")
	f.StringVar(&c.prefix, "prefix", "", "read all logs whose names begin with this text, instead of LOG")
	f.BoolVarP(&c.follow, "follow", "f", false, "wait for new entries at the end of the log")
	f.BoolVar(&c.backward, "backward", false, "read newest first, from the tail or from the entry before --from")
	return cmd
}

// NewTailCommand returns wpd tail.
func NewTailCommand() *cobra.Command {
	var c readCommand
	var last uint64
	cmd := &cobra.Command{
		Use:   "tail LOG",
		Short: "Follow a log from its end",
		Long: `Write new entries of a log to stdout as soon as they are durable. This is wpd read
--follow, starting at the tail or, with -n, that many entries before it. The command
runs until it is interrupted or the log is closed, and continues across server restarts.

` + readFilterLong + readCursorLong + readFormatsLong,
		Example: `  wpd tail orders
  wpd tail orders -n 10 --format json
  wpd tail orders --cursor alerts --exec ./alert.sh
  wpd tail orders --where 'json.status >= 500'`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: lookup.CompleteLogs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c.follow, c.from = true, "tail"
			if last > 0 {
				c.from = fmt.Sprintf("-%d", last)
			}
			return c.run(cmd)
		},
	}
	c.addFlags(cmd)
	cmd.Flags().Uint64VarP(&last, "lines", "n", 0, "start this many entries before the tail")
	return cmd
}

func (c *readCommand) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.Uint64Var(&c.to, "to", 0, "stop before this LSN")
	f.StringVar(&c.until, "until", "", "stop before the first entry appended at or after this time: a time, or -5m")
	f.Uint64Var(&c.limit, "limit", 0, "stop after this many entries (0: no limit)")
	f.BoolVar(&c.linearizable, "linearizable", true, linearizableUsage)
	f.DurationVar(&c.maxLag, "max-lag", 0, "refuse to read from a node that may lack entries acknowledged longer ago than this; with --follow, warn and wait (0: no limit)")
	f.StringVar(&c.format, "format", "lines", "output format: "+output.OneOf(entryformat.ForRead))
	f.Var(&c.separator, "key-separator", `begin each line with the entry's key and this text; \t is a tab`)
	f.BoolVar(&c.strict, "strict", true, strictUsage)
	c.filter.add(cmd)
	c.cursor.add(cmd)
	connect.AddFlags(cmd)
	connect.AddKeyFlags(cmd)
	cmdline.CompleteValues(cmd, "format", entryformat.ForRead...)
}

// parse makes sense of the flags together.
func (c *readCommand) parse(cmd *cobra.Command, now time.Time) (RunOptions, error) {
	f := cmd.Flags()
	onlyWarns := !c.strict && !f.Changed("linearizable")
	s := RunOptions{
		Name:         f.Arg(0),
		To:           wpd.LSN(c.to),
		Limit:        c.limit,
		Follow:       c.follow,
		Backward:     c.backward,
		Strict:       c.strict,
		Linearizable: c.linearizable && f.Changed("linearizable"),
		AllowStale:   !c.linearizable || onlyWarns,
		WarnsIfStale: c.linearizable && onlyWarns && !c.follow && c.maxLag == 0,
		StrictEnd:    c.strict && (c.linearizable || f.Changed("strict")),
		MaxLag:       c.maxLag,
		Where:        c.filter.where,
		CountOnly:    c.filter.count,
		Format:       c.format,
		Separator:    c.separator,
		Streams:      output.StreamsOf(cmd),
		IsTail:       cmd.Name() == "tail",
	}
	switch {
	case !slices.Contains(entryformat.ForRead, c.format):
		return s, fmt.Errorf("--format is %q; want %s", c.format, output.OneOf(entryformat.ForRead))
	case output.WantsObjects(cmd) && f.Changed("format") && c.format != output.Format(cmd):
		return s, fmt.Errorf("-o %s and --format %s ask for different things; give one of them", output.Format(cmd), c.format)
	case output.WantsObjects(cmd):
		s.Format = output.Format(cmd)
	}
	if s.Separator != "" && s.Format != "lines" {
		return s, errors.New("--key-separator needs --format lines; JSON has the key in a field")
	}
	if c.backward && !f.Changed("from") {
		c.from = "tail"
	}
	var err error
	if s.From, err = cmdline.ParsePlace(c.from, now); err != nil {
		return s, err
	}
	if s.Filter, err = c.filter.compile(cmd); err != nil {
		return s, err
	}
	if c.until != "" || f.Changed("until") {
		if s.Until, err = cmdline.ParseTime(c.until, now); err != nil {
			return s, fmt.Errorf("--until is %q; %w", c.until, err)
		}
	}
	if strings.EqualFold(c.until, "latest") && !c.follow {
		c.until, s.Until = "", time.Time{} // the end of the log, whatever this machine's clock says
	}
	if c.until != "" && s.Until.IsZero() {
		s.Until = s.Until.Add(1) // the zero time would mean no end
	}
	switch {
	case c.maxLag < 0:
		return s, fmt.Errorf("--max-lag is %v; want a time such as 500ms, or 0 for no limit", c.maxLag)
	case f.Changed("to") && c.to == 0:
		return s, errors.New("--to is 0; the first LSN is 1")
	case c.backward:
		return s, c.checkBackward(&s)
	case c.to > 0 && s.From.Kind == cmdline.PlaceLSN && c.to < s.From.N:
		return s, fmt.Errorf("--to %d lies before --from %d", c.to, s.From.N)
	case c.until != "" && s.From.Kind == cmdline.PlaceTime && s.Until.Before(s.From.Time):
		return s, fmt.Errorf("--until %s lies before --from %s", c.until, c.from)
	}
	return s, nil
}

// checkBackward refuses the flags that --backward cannot honour.
func (c *readCommand) checkBackward(s *RunOptions) error {
	switch kind := s.From.Kind; {
	case c.follow:
		return errors.New("--backward cannot follow; wpd tail -n 50 gives the last 50 entries and then the new ones")
	case c.cursor.Name != "":
		return errors.New("--backward and --cursor exclude each other, because a cursor moves only forwards")
	case kind == cmdline.PlaceEarliest || kind == cmdline.PlaceLast:
		return fmt.Errorf("--from is %q; --backward starts at tail, an LSN or a time, and --limit sets the number of entries", c.from)
	case kind == cmdline.PlaceLSN && c.to > s.From.N:
		return fmt.Errorf("--to %d lies after --from %d, so --backward never reaches it", c.to, s.From.N)
	case kind == cmdline.PlaceTime && s.Until.After(s.From.Time):
		return fmt.Errorf("--until %s lies after --from %s, so --backward never reaches it", c.until, c.from)
	}
	return nil
}

func (c *readCommand) run(cmd *cobra.Command) error {
	s, err := c.parse(cmd, time.Now())
	if err == nil {
		err = c.cursor.check(cmd)
	}
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	cmdline.SayZone(cmd, "from", "until")
	if c.cursor.Name != "" {
		return readUnderCursor(cmd, &s, c.cursor.cursorOptions)
	}
	if bucket := connect.OfflineURL(cmd); bucket != "" {
		return readBucket(cmd, bucket, &s)
	}
	return readLog(cmd, &s)
}

func readLog(cmd *cobra.Command, s *RunOptions) error {
	ctx, client, done, err := connect.Client(cmd)
	if err != nil {
		return err
	}
	log, err := lookup.Partition(ctx, cmd, client, s.Name)
	if err != nil {
		return errors.Join(err, done())
	}
	return readFromLog(ctx, log, done, s)
}

func readUnderCursor(cmd *cobra.Command, s *RunOptions, cursor cursorOptions) error {
	return connect.WithClient(cmd, func(ctx context.Context, client *wpd.Client) error {
		log, err := lookup.Partition(ctx, cmd, client, s.Name)
		if err != nil {
			return err
		}
		return readFromCursor(ctx, log, cursor, s)
	})
}

func readBucket(cmd *cobra.Command, url string, s *RunOptions) error {
	if s.Backward {
		return exit.Usagef(cmd, "a direct read from the bucket goes only forwards: --backward needs a server, or --data-dir; --from -N reads the last N entries")
	}
	if s.Follow || s.Linearizable || s.MaxLag > 0 {
		return exit.Usagef(cmd, "a direct read from the bucket cannot follow a log or wait for its entries: --follow, --linearizable and --max-lag need a server, or --data-dir")
	}
	return connect.WithOfflineBucket(cmd, url, s.newProgress(), func(ctx context.Context, b *offline.Bucket) error {
		log, err := lookup.PartitionInBucket(cmd, b, s.Name)
		if err != nil {
			return err
		}
		return ReadFromBucket(ctx, b, log, s)
	})
}

const (
	linearizableUsage = "at a node, include all that was acknowledged before the read started, or fail; " +
		"giving the flag lifts the limit of 20s on the wait for open transactions; --linearizable=false accepts what the node knows"
	strictUsage = "fail if an open transaction or an unreachable node ends the read early, tombstones have expired ahead of it, " +
		"or it ends in the cleaned part; --strict=false only warns"
)
