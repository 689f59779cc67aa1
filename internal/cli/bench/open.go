package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/memory"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/node"
)

// openBenchmark measures how long a node takes to open after a crash.
type openBenchmark struct {
	benchConfig
	fragments int64
}

// openResult is what it found.
type openResult struct {
	Case     string    `json:"case"`
	Bytes    int64     `json:"bytes"` // of entries in the chain that the crash left
	Entries  int64     `json:"entries"`
	Creates  uint64    `json:"creates"` // objects of that chain
	DelayMs  float64   `json:"delay_ms"`
	Seconds  float64   `json:"seconds"` // median
	MaxS     float64   `json:"max_seconds"`
	Rounds   []float64 `json:"rounds"`
	CleanS   float64   `json:"clean_seconds"` // the same node, after a clean close; median
	Verified bool      `json:"verified"`

	StoreProfile string `json:"store_profile,omitempty"`
}

func newBenchOpenCommand() *cobra.Command {
	b := &openBenchmark{benchConfig: benchConfig{kind: "open", name: "open", size: 1024, logs: 1, producers: 1}}
	cmd := &cobra.Command{
		Use:   "open",
		Short: "Crash a node, then measure how long it takes to open",
		Long: `Fill a chain in a child process, kill that process with SIGKILL, and measure how long a
node takes to open the same data. Opening includes finding and sealing what the crash left.
Afterwards the log must contain every acknowledged entry.

--fragments replaces --bytes: the chain gets that many objects of one entry each, in one
segment. --delay or --store-profile applies to every request of the opening node,
including reads, but not to filling the chain.`,
		Example: `  wpd bench open --bytes 1GiB
  wpd bench open --fragments 4096 --delay 30ms
  wpd bench open --fragments 4096 --store-profile s3`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if b.fragments > 0 {
				b.entries, b.bytes, b.sync = b.fragments, 0, true
				b.log.CutFragments = 2 * uint64(b.fragments)
			}
			if err := b.validate(); err != nil {
				return exit.UsageError(cmd, err)
			}
			old, err := findBaseline(b.compare, benchKey{Case: b.name, DelayMs: b.delay.Seconds() * 1e3, StoreProfile: b.store.name})
			if err != nil {
				return exit.UsageError(cmd, err)
			}
			r, err := b.run(cmd.Context(), output.NewProgress(cmd))
			if err != nil {
				return err
			}
			return printBench(cmd, r, old, r.print)
		},
	}
	b.addStoreFlags(cmd.Flags())
	addCompareFlag(cmd.Flags(), &b.compare)
	b.inFlight = 64 << 20
	f := cmd.Flags()
	f.Var(&b.size, "size", "entry size, at least 32 bytes")
	f.Var(&b.bytes, "bytes", "bytes of entries in the chain")
	f.Int64Var(&b.fragments, "fragments", 0, "number of one-entry objects in the chain; replaces --bytes")
	f.IntVar(&b.rounds, "rounds", 3, "number of crashes")
	return cmd
}

func (b *openBenchmark) run(ctx context.Context, p *output.Progress) (*openResult, error) {
	memory.Prepare(&b.log)
	defer p.Clear()
	if b.bucket == "" {
		clean, err := b.inTemp()
		if err != nil {
			return nil, err
		}
		defer clean()
	}
	r := &openResult{Case: b.name, DelayMs: b.delay.Seconds() * 1e3, StoreProfile: b.store.name}
	var clean []float64
	for i := range b.rounds {
		p.Say("round %d of %d: filling a chain, to be killed", i+1, b.rounds)
		f, err := b.crash(ctx)
		if err != nil {
			return nil, err
		}
		r.Entries, r.Bytes, r.Creates = f.entries, f.entries*int64(b.size), f.creates
		p.Say("round %d of %d: opening", i+1, b.rounds)
		for _, times := range []*[]float64{&r.Rounds, &clean} {
			took, err := b.open(ctx, f, b.seed+uint64(i))
			if err != nil {
				return nil, err
			}
			*times = append(*times, output.Round(took.Seconds()))
			r.MaxS = max(r.MaxS, output.Round(r.Rounds[len(r.Rounds)-1]))
		}
	}
	r.Seconds, r.CleanS, r.Verified = median(r.Rounds), median(clean), true
	return r, nil
}

// filled is what a crashed process had been told.
type filled struct {
	log     string
	entries int64
	creates uint64
}

// crash fills a chain in a process of its own, which it kills.
func (b *openBenchmark) crash(ctx context.Context) (*filled, error) {
	c, err := cmdline.StartChild(ctx, "bench", "fill", "--bucket", b.bucket, "--data-dir", b.dataDir,
		"--size", b.size.String(), "--bytes", b.bytes.String(), "--entries", strconv.FormatInt(b.entries, 10),
		"--sync="+strconv.FormatBool(b.sync), "--cut-fragments", strconv.FormatUint(b.log.CutFragments, 10),
		"--window", strconv.FormatUint(uint64(b.log.Window), 10))
	if err != nil {
		return nil, err
	}
	var f filled
	line, _ := c.Out.ReadString('\n')
	_, scanErr := fmt.Sscanf(line, filledFormat, &f.log, &f.entries, &f.creates)
	c.Kill()
	_ = c.Wait() // killed, or it has complained
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	if scanErr != nil {
		return nil, fmt.Errorf("the filling process ended: %s", c.Stderr())
	}
	return &f, nil
}

// open opens a node and closes it again. seed is that of the store profile.
func (b *openBenchmark) open(ctx context.Context, f *filled, seed uint64) (_ time.Duration, err error) {
	bucket, err := drivers.Open(ctx, b.bucket, blobstore.Options{})
	if err != nil {
		return 0, err
	}
	bucket = b.store.apply(bucket, seed, blobstore.Options{})
	if b.delay > 0 {
		bucket = newSlowStore(bucket, lateness{creates: b.delay, others: b.delay})
	}
	defer func() { err = errors.Join(err, bucket.Close()) }()
	start := time.Now()
	n, err := node.Open(ctx, node.Config{Store: bucket, DataDir: b.dataDir, Log: b.log})
	if err != nil {
		return 0, err
	}
	took := time.Since(start)
	defer func() { err = errors.Join(err, n.Close()) }()
	log, err := n.Client().Log(ctx, f.log)
	if err != nil {
		return 0, err
	}
	tail, err := log.Tail(ctx)
	if err == nil && int64(tail) < f.entries+1 {
		err = exit.WithCode(exit.DataLoss, fmt.Errorf("the tail is %d, but %d entries were acknowledged before the crash", tail, f.entries))
	}
	return took, err
}

func (r *openResult) print(w io.Writer, ink output.Ink) error {
	_, err := fmt.Fprintf(w, "%s  after kill -9 with %s in %s\n  %s %s  %s\n  %s %s\n",
		ink.Bold(r.Case), output.Size(r.Bytes), output.Plural(int(r.Creates), "object"),
		ink.Dim("time     "), ink.Bold(output.Duration(output.Seconds(r.Seconds))), ink.Dim("rounds: "+spread(r.Rounds)+" s"),
		ink.Dim("clean    "), output.Duration(output.Seconds(r.CleanS)))
	return err
}

// filledFormat is what a filling process says when all is acknowledged.
const filledFormat = "filled %s %d %d\n"

// newBenchFillCommand is the process that bench open kills.
func newBenchFillCommand() *cobra.Command {
	c := &benchConfig{kind: "fill", name: "fill", logs: 1, producers: 1, rounds: 1}
	cmd := &cobra.Command{
		Use:    "fill",
		Short:  "The process that bench open kills",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, cancel := cmdline.UntilInputEnds(cmd.Context(), cmd.InOrStdin())
			defer cancel()
			return c.fillAndWait(ctx, cmd.OutOrStdout())
		},
	}
	c.addStoreFlags(cmd.Flags())
	c.addLoadFlags(cmd.Flags())
	cmd.Flags().BoolVar(&c.sync, "sync", false, "wait for every acknowledgement")
	return cmd
}

// fillAndWait fills a log and waits to be killed.
func (c *benchConfig) fillAndWait(ctx context.Context, w io.Writer) (err error) {
	c.rounds = 1
	memory.Prepare(&c.log)
	b, err := openBench(ctx, c, &output.Progress{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	if err := b.createLogs(ctx); err != nil {
		return err
	}
	l, err := b.newLoad(ctx)
	if err != nil {
		return err
	}
	p, err := l.run(ctx, c.quotas()[0])
	if err != nil {
		return err
	}
	used, err := b.at.usage(ctx)
	if err != nil {
		return err
	}
	if _, err := fmt.Fprintf(w, filledFormat, b.logs[0].Name(), p.entries, used.creates); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}
