package bench

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// NewCommand returns wpd bench.
func NewCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bench",
		Short: "Benchmark appends, reads and tails against the raw object store",
		Long: `Measure wpd's speed on an object store, and compare it with the store's own speed.

A benchmark runs on an embedded node or, with --addr, on a server. It has several
rounds. Each round measures wpd and then the raw limit: the same bucket driver
creating new 8 MiB objects, as many at once as wpd does (--window), and then small
objects one at a time. Both are warmed up first. Latencies, rates and ratios are
medians of the rounds. Entries, bytes, seconds and creates are sums. max_us and
rss_peak_bytes are the highest of all rounds. A run with a fixed rate has no ratio
of rates.

Every payload carries its log, its sequence number and a checksum, which covers these
and the previous payload's checksum. After the last round the benchmark reopens the
node or reconnects to the server, and reads everything back. "verified" means that no
entry was missing, duplicated, changed or at another LSN than acknowledged.

client_cpu is the cost of making, checking and timing payloads, measured beforehand
without a log. server_cpu is the rest of the process: library, node and driver.

With --addr, client_cpu is this whole process, including the library. server_cpu,
creates and memory come from the server, and memory is its peak since it started. With
several addresses of one cluster, server_cpu and creates are summed, memory is the
highest, and the logs are spread over the nodes if there are enough logs. The server
measures the raw limit if it is allowed to: wpd dev is, and wpd serve needs
--allow-bench. The benchmark deletes its logs at the end.

--store-profile puts a model of a cloud's store in front of an embedded node's bucket.
It delays, throttles and fails requests as --seed decides, also the raw ones. Each round
then has as many small raw creates as entries, up to 20,000, so that the percentiles can
be compared. A p99.9 needs at least 1,000 entries in each round.

requests counts the object store requests of the measured parts, by kind. For a known
provider, or with --prices, the result includes their cost at list prices: per hour at
the measured rate, and per GB of entries. Storage and traffic are not included.

On a terminal, a chart shows entry latency over the course of all rounds. --compare
shows the figures of an earlier run beside the new ones. One MB is 1,000,000 bytes.`,
		Example: `  wpd bench append
  wpd bench append --size 64KiB --bytes 1GiB --bucket file:///d/objects --data-dir /d/node -o json
  wpd bench append --addr 127.0.0.1:7070 --sync --duration 10s
  wpd bench append --rate 100 --flush-interval 250ms --prices s3
  wpd bench append -o json >old.json; wpd bench append --compare old.json
  wpd bench tail --rate 500 --duration 20s
  wpd bench read --bytes 1GiB
  wpd bench all -o json`,
		Args: cmdline.KnownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newBenchAppendCommand(), newBenchReadCommand(), newBenchTailCommand(),
		newBenchOpenCommand(), newBenchFollowersCommand(), newBenchSiegeCommand(), newBenchFailoverCommand(), newBenchDrainCommand(), newBenchReadersCommand(), newBenchTakeoverCommand(), newBenchScaleCommand(),
		newBenchMetadataCommand(), newBenchAllCommand(),
		newBenchFillCommand(), newBenchServerCommand(), newBenchNodeCommand(), newBenchAttackCommand())
	return cmd
}

func newBenchAppendCommand() *cobra.Command {
	c := &benchConfig{kind: "append", name: "append", size: 1024}
	cmd := &cobra.Command{
		Use:   "append",
		Short: "Append at full speed, at a fixed rate, or one entry at a time",
		Long: `Append entries and measure the time until each is acknowledged.

By default, producers append without waiting, up to --in-flight bytes. With --rate they
follow a schedule, and an entry's latency counts from its scheduled time, so a stall
shows in full. With --sync each producer waits for every entry, and ratio is the median
latency divided by that of one raw create.`,
		Example: `  wpd bench append --size 64KiB --bytes 1GiB
  wpd bench append --logs 1000 --bytes 256MiB
  wpd bench append --sync --duration 10s -o json
  wpd bench append --addr 127.0.0.1:7070 --producers 4 --rate 20000 --duration 1m
  wpd bench append --logs 1000 --entries 1000 --delay 100ms --window 8
  wpd bench append --store-profile s3 --rate 100 --duration 100s --rounds 1`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runAndPrint(cmd) },
	}
	c.addPlaceFlags(cmd)
	c.addLoadFlags(cmd.Flags())
	cmd.Flags().IntVar(&c.producers, "producers", 1, "number of appending goroutines; each has its own logs if there are enough")
	cmd.Flags().Var(&c.inFlight, "in-flight", "maximum unacknowledged bytes of all producers together")
	cmd.Flags().Float64Var(&c.rate, "rate", 0, "total entries per second (0: full speed)")
	cmd.Flags().BoolVar(&c.sync, "sync", false, "make each producer wait for every acknowledgement")
	return cmd
}

func newBenchReadCommand() *cobra.Command {
	c := &benchConfig{kind: "read", name: "read", size: 1024, producers: 1}
	cmd := &cobra.Command{
		Use:   "read",
		Short: "Fill a log, then read it from the start with a cold cache",
		Long: `Fill logs with --bytes, then read them from the start once per round. The node is
reopened for each round, so its cache is cold; the operating system's cache is not.
Latencies are those of one call for a batch. Several logs are read one after another.

The raw limit is the driver reading the same number of bytes as 8 MiB objects, several
at once. With --raw-fastest the benchmark also measures the checksum loop: raw reads
that checksum every byte three times, as this benchmark does.

With --addr the server keeps its cache, so use more bytes than the cache holds. A server
measures neither raw reads nor the checksum loop.`,
		Example: `  wpd bench read --bytes 1GiB
  wpd bench read --addr 127.0.0.1:7070 --bytes 512MiB
  wpd bench read --reuse bench/read/5f21… --bucket file:///d/objects --data-dir /d/node`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runAndPrint(cmd) },
	}
	c.addPlaceFlags(cmd)
	c.addLoadFlags(cmd.Flags())
	cmd.Flags().StringVar(&c.reuse, "reuse", "", "read this log from an earlier run instead of filling a new one")
	return cmd
}

func newBenchTailCommand() *cobra.Command {
	c := &benchConfig{kind: "tail", name: "tail", size: 1024, producers: 1}
	cmd := &cobra.Command{
		Use:   "tail",
		Short: "Append at a fixed rate, follow the log, and measure end-to-end latency",
		Long: `Append at a fixed rate while following the log. p50_us and the other latencies run from
an entry's scheduled time until the follower has it. append_p50_us and the other append
latencies run until the entry is acknowledged.`,
		Example: `  wpd bench tail --rate 500 --duration 20s
  wpd bench tail --addr 127.0.0.1:7070`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return c.runAndPrint(cmd) },
	}
	c.addPlaceFlags(cmd)
	c.addLoadFlags(cmd.Flags())
	cmd.Flags().Float64Var(&c.rate, "rate", 500, "entries per second")
	return cmd
}

// runAndPrint runs the benchmark of a command.
func (c *benchConfig) runAndPrint(cmd *cobra.Command) error {
	if err := c.place(cmd); err != nil {
		return err
	}
	if err := c.validate(); err != nil {
		return exit.UsageError(cmd, err)
	}
	old, err := findBaseline(c.compare, c.key())
	if err != nil {
		return exit.UsageError(cmd, err)
	}
	result, err := c.run(cmd.Context(), output.NewProgress(cmd))
	if err != nil {
		return err
	}
	if result.RawMissing != "" && result.RawCreateP50 == 0 { // the server was asked, and would not
		fmt.Fprintf(cmd.ErrOrStderr(), "%s: no raw limit: %s\n", cmd.CommandPath(), result.RawMissing)
	}
	err = printBench(cmd, result, old, func(w io.Writer, ink output.Ink) error {
		if err := result.print(w, ink); err != nil {
			return err
		}
		return printChart(w, ink, result.times, chartColumns(cmd.OutOrStdout()))
	})
	if err != nil {
		return err
	}
	if !result.Verified {
		return result.verifyErr
	}
	return nil
}

// place decides whether the benchmark runs on a server.
func (c *benchConfig) place(cmd *cobra.Command) error {
	f := cmd.Flags()
	embedded, _ := f.GetBool("embedded")
	if embedded && !connect.Named(cmd) {
		if c.keep {
			return exit.Usagef(cmd, "--keep is about a server; an embedded node leaves its logs where --bucket is given")
		}
		return nil
	}
	if f.Changed("embedded") && embedded {
		return exit.Usagef(cmd, "--embedded and --addr exclude each other")
	}
	for _, name := range nodeFlags {
		if f.Changed(name) {
			return exit.Usagef(cmd, "--%s is for an embedded node; the server at --addr has its own", name)
		}
	}
	t, err := connect.TargetOf(cmd)
	if err != nil {
		return err
	}
	c.addr, c.open = t.Addrs, placeDialer(t)
	return nil
}

// printBench prints a result, beside an earlier one if there is one.
func printBench(cmd *cobra.Command, result any, old json.RawMessage, table func(w io.Writer, ink output.Ink) error) error {
	if old == nil {
		return output.Result(cmd, result, table)
	}
	raw, err := json.Marshal(result)
	if err != nil {
		return err
	}
	compared, err := compareResults(old, raw)
	if err != nil {
		return err
	}
	return output.Result(cmd, withComparison(raw, compared), func(w io.Writer, ink output.Ink) error {
		if err := table(w, ink); err != nil {
			return err
		}
		return printComparison(w, ink, "compared with the earlier run", compared)
	})
}

// run runs one benchmark.
func (c *benchConfig) run(ctx context.Context, p *output.Progress) (_ *benchResult, err error) {
	temporary := false
	if c.open == nil {
		memory.Prepare(&c.log)
		if temporary = c.bucket == ""; temporary {
			clean, err := c.inTemp()
			if err != nil {
				return nil, err
			}
			defer clean()
		}
	}
	b, err := openBench(ctx, c, p)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	r, err := map[string]func(context.Context) (*benchResult, error){
		"append": b.append, "read": b.read, "tail": b.tail,
	}[c.kind](ctx)
	if err == nil && !temporary && (c.open == nil || c.keep || b.leave || c.reuse != "") {
		r.Log = b.logs[0].Name()
	}
	return r, err
}

// inTemp makes a temporary directory for bucket and data.
func (c *benchConfig) inTemp() (clean func(), err error) {
	dir, err := os.MkdirTemp("", "wpd-bench-")
	if err != nil {
		return nil, err
	}
	c.bucket, c.dataDir = connect.FileURL(filepath.Join(dir, "objects")), filepath.Join(dir, "node")
	return func() { os.RemoveAll(dir) }, nil //nolint:errcheck // a leftover in a temporary place
}

// newRunID tells one run's logs and objects from another's.
func newRunID() string {
	var id [6]byte
	rand.Read(id[:]) //nolint:errcheck // never fails
	return hex.EncodeToString(id[:])
}
