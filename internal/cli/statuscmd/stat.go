package statuscmd

import (
	"context"
	"fmt"
	"io"
	"iter"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/telemetry/nodestats"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

const (
	// The interval of wpd stat; a node sends its counters at one in these
	// bounds.
	statIntervalMin = 100 * time.Millisecond
	statIntervalMax = time.Hour
	// statHeaderEvery is after how many lines a terminal shows the header
	// again.
	statHeaderEvery = 20
)

// statCommand is what the flags of wpd stat say.
type statCommand struct {
	interval time.Duration
	count    uint64 // lines; 0: no end
}

// statsWatcher is what wpd stat asks a node for.
type statsWatcher interface {
	WatchStats(ctx context.Context, interval time.Duration) iter.Seq2[*adminv1.Stats, error]
}

// NewStatCommand returns wpd stat.
func NewStatCommand() *cobra.Command {
	var c statCommand
	cmd := &cobra.Command{
		Use:   "stat",
		Short: "Print a node's activity every second",
		Long: `Print one line of a node's activity per interval. A line shows the entries and
megabytes (1,000,000 bytes) appended per second, the acknowledgement latency of
batches in the last second, objects created, bytes read and the cache hit rate. It
also shows current values: bytes accepted but not yet durable, open writer and reader
streams, CPU and memory. "-" means that there was nothing to measure.

The command runs until it has printed -n lines or is interrupted.`,
		Example: `  wpd stat
  wpd stat -i 5s -n 12
  wpd stat -o json | jq -r '[.time, .appended_mb_per_s] | @tsv'`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.run(cmd) },
	}
	connect.AddServerFlags(cmd)
	cmd.Flags().DurationVarP(&c.interval, "interval", "i", time.Second, "time between lines")
	cmd.Flags().Uint64VarP(&c.count, "count", "n", 0, "stop after this many lines (0: never)")
	return cmd
}

func (c statCommand) run(cmd *cobra.Command) (err error) {
	if c.interval < statIntervalMin || c.interval > statIntervalMax {
		return exit.Usagef(cmd, "--interval is %v; want %v to %v", c.interval, statIntervalMin, statIntervalMax)
	}
	ctx, a, done, err := connect.Admin(cmd)
	if err != nil {
		return err
	}
	defer func() { err = exit.UntilInterrupt(cmd, connect.JoinDone(err, done)) }()
	return c.watch(ctx, cmd, a)
}

// watch prints lines until there are enough.
func (c statCommand) watch(ctx context.Context, cmd *cobra.Command, a statsWatcher) error {
	out := cmd.OutOrStdout()
	ink, again := output.InkFor(cmd, out), output.IsTerminal(out)
	var last *adminv1.Stats
	lines := uint64(0)
	for s, err := range a.WatchStats(ctx, c.interval) {
		if err != nil {
			return err
		}
		if last == nil { // the first look only begins
			last = s
			continue
		}
		r := nodestats.Between(last, s)
		last = s
		if output.WantsObjects(cmd) {
			err = output.Object(cmd, r)
		} else {
			err = printStatLine(out, ink, r, lines == 0 || again && lines%statHeaderEvery == 0)
		}
		if err != nil {
			return err
		}
		if lines++; lines == c.count {
			return nil
		}
	}
	return nil
}

// statColumns are those of a line; numbers stand right, as wide as they get.
var statColumns = []struct {
	title string
	width int
	value func(r nodestats.Rates) string
}{
	{"time", 8, func(r nodestats.Rates) string { return r.Time.Local().Format(time.TimeOnly) }},
	{"append/s", 9, func(r nodestats.Rates) string { return statRate(r.EntriesPerS) }},
	{"MB/s", 6, func(r nodestats.Rates) string { return statNumber(r.MBPerS) }},
	{"ack p50", 8, func(r nodestats.Rates) string { return statMicros(r.AckP50) }},
	{"ack p99", 8, func(r nodestats.Rates) string { return statMicros(r.AckP99) }},
	{"create/s", 8, func(r nodestats.Rates) string { return statRate(r.CreatesPerS) }},
	{"read MB/s", 9, func(r nodestats.Rates) string { return statNumber(r.ReadMBPerS) }},
	{"hit %", 5, func(r nodestats.Rates) string {
		if r.CacheHits == nil {
			return "-"
		}
		return statNumber(*r.CacheHits)
	}},
	{"in flight", 9, func(r nodestats.Rates) string { return statBytes(r.InFlight) }},
	{"writers", 7, func(r nodestats.Rates) string { return output.Count(r.Appenders) }},
	{"readers", 7, func(r nodestats.Rates) string { return output.Count(r.Readers) }},
	{"CPU %", 5, func(r nodestats.Rates) string { return statNumber(r.CPU) }},
	{"RSS", 8, func(r nodestats.Rates) string { return statBytes(r.RSS) }},
}

// printStatLine prints rates, under the header if it is wanted.
func printStatLine(w io.Writer, ink output.Ink, r nodestats.Rates, header bool) error {
	titles, values := "", ""
	for i, c := range statColumns {
		if i > 0 {
			titles += " "
			values += " "
		}
		titles += fmt.Sprintf("%*s", c.width, c.title)
		values += fmt.Sprintf("%*s", c.width, c.value(r))
	}
	if header {
		values = ink.Dim(titles) + "\n" + values
	}
	_, err := fmt.Fprintln(w, values) // in one write: what is piped on is whole lines
	return err
}

// statRate is a number of things a second; there are no thirds of an entry.
func statRate(v float64) string {
	switch {
	case v == 0:
		return "-"
	case v < 10:
		return statNumber(v)
	}
	return output.Count(int64(v + 0.5))
}

func statNumber(v float64) string {
	if v == 0 {
		return "-"
	}
	return output.Digits(v)
}

func statMicros(us uint64) string {
	if us == 0 {
		return "-"
	}
	return output.Micros(float64(us))
}

func statBytes(n uint64) string {
	if n == 0 {
		return "-"
	}
	return output.Size(int64(n))
}
