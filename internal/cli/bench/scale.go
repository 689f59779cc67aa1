package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
)

// scaleBenchmark appends to a cluster and to a single node in turns.
type scaleBenchmark struct {
	clusterBench
	benchConfig benchConfig
}

// scaleResult is what it found. Rates and ratios are medians of the rounds.
type scaleResult struct {
	Case         string    `json:"case"`
	Nodes        int       `json:"nodes"`
	Size         int64     `json:"size"`
	Logs         int       `json:"logs"`
	Producers    int       `json:"producers"`
	Rounds       int       `json:"rounds"`
	Ratio        float64   `json:"ratio"` // the cluster's rate over the single node's, of the same round
	MBPerS       float64   `json:"mb_per_s"`
	SingleMBPerS float64   `json:"single_mb_per_s"`
	RawMBPerS    float64   `json:"raw_mb_per_s"` // of the store without wpd, in the same rounds
	Ratios       []float64 `json:"rounds_ratio"`
	MBRounds     []float64 `json:"rounds_mb_per_s"`
	SingleRounds []float64 `json:"rounds_single_mb_per_s"`
	Writers      int       `json:"writers"` // how many nodes wrote
	Entries      int64     `json:"entries"` // of both
	verification
}

func newBenchScaleCommand() *cobra.Command {
	b := &scaleBenchmark{benchConfig: benchConfig{kind: "append", name: "scale", size: 1024, inFlight: 64 << 20, bytes: 1 << 30}}
	c := &b.benchConfig
	cmd := &cobra.Command{
		Use:   "scale",
		Short: "Compare the append rates of a cluster and a single node on one machine",
		Long: `Start a cluster and a single node, with one process per node and all directories on the
same file system. Append to them alternately, at full speed and with the same load: as
many logs as the cluster has nodes, so that each of its nodes writes one.

ratio is the cluster's total rate divided by the single node's rate in the same round. The
raw limit is measured too.`,
		Example: "  wpd bench scale\n  wpd bench scale --size 64KiB -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if c.logs == 0 {
				c.logs = b.nodes
			}
			c.producers, c.rounds = min(c.logs, b.nodes), b.rounds
			if err := c.validate(); err != nil {
				return exit.UsageError(cmd, err)
			}
			return b.runAndPrint(cmd, c.key(), b.run)
		},
	}
	b.addFlags(cmd)
	f := cmd.Flags()
	f.Var(&c.size, "size", "entry size, at least 32 bytes")
	f.Var(&c.bytes, "bytes", "total bytes of entries in all rounds, for the cluster and again for the single node")
	f.Var(&c.inFlight, "in-flight", "maximum unacknowledged bytes in total")
	f.IntVar(&c.logs, "logs", 0, "number of logs, used in turn (default: the number of nodes)")
	f.IntVar(&b.rounds, "rounds", 5, "number of rounds; each measures the cluster, the single node and the raw limit, and results are medians")
	f.DurationVar(&c.warmup, "warmup", 500*time.Millisecond, "warm-up time for the cluster and for the single node, before the first round")
	f.Uint32Var(&c.log.Window, "window", 8, "number of concurrent raw creates")
	return cmd
}

func (b *scaleBenchmark) run(ctx context.Context, c *devcluster.Cluster, p *output.Progress) (_ clusterResult, err error) {
	if _, err := c.Settled(ctx); err != nil {
		return nil, err
	}
	addr, stop, err := serveForBench(ctx, b.dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, stop()) }()
	together, err := b.begin(ctx, p, c.Addrs())
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, together.close()) }()
	single, err := b.begin(ctx, p, addr)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, single.close()) }()
	r := &scaleResult{Case: "scale", Nodes: b.nodes, Size: int64(b.benchConfig.size), Logs: b.benchConfig.logs, Producers: b.benchConfig.producers}
	if err := b.compare(ctx, r, together, single); err != nil {
		return nil, err
	}
	if r.Writers, err = writersOf(ctx, together.logs); err != nil {
		return nil, err
	}
	r.verification = verified(errors.Join(together.end(ctx), single.end(ctx)))
	return r, ctx.Err()
}

// scaleSide is one of the two that are compared.
type scaleSide struct {
	*bench
	load *load
}

func (b *scaleBenchmark) begin(ctx context.Context, p *output.Progress, addrs string) (_ *scaleSide, err error) {
	c := b.benchConfig
	t := connect.Target{Addrs: addrs}
	c.addr, c.open = addrs, placeDialer(t)
	s := &scaleSide{}
	if s.bench, err = openBench(ctx, &c, p); err != nil {
		return nil, err
	}
	if err = s.createLogs(ctx); err == nil {
		s.load, err = s.newLoad(ctx)
	}
	if err == nil {
		p.Say("warming up")
		_, err = s.load.run(ctx, quota{duration: c.warmup})
	}
	if err != nil {
		return nil, errors.Join(err, s.close())
	}
	return s, nil
}

// end closes the writers and reads everything back.
func (s *scaleSide) end(ctx context.Context) error {
	for _, x := range s.load.streams {
		if err := x.writer.Close(); err != nil {
			return err
		}
	}
	err := s.verify(ctx, s.load)
	s.leave = err != nil
	return err
}

// writersOf is how many nodes write some logs.
func writersOf(ctx context.Context, logs []*wpd.Log) (int, error) {
	nodes := map[string]bool{}
	for _, l := range logs {
		info, err := l.KnownInfo(ctx)
		if err != nil {
			return 0, err
		}
		nodes[info.Writer] = true
	}
	return len(nodes), nil
}

// compare measures both in turns, in changing order.
func (b *scaleBenchmark) compare(ctx context.Context, r *scaleResult, together, single *scaleSide) error {
	var raw []float64
	quotas := b.benchConfig.quotas()
	for i, q := range quotas {
		sides := []*scaleSide{together, single}
		if i%2 == 1 {
			sides = []*scaleSide{single, together}
		}
		rate := map[*scaleSide]float64{}
		var bytes int64
		for _, s := range sides {
			what := "a single node"
			if s == together {
				what = fmt.Sprintf("%d nodes", b.nodes)
			}
			s.p.Say("round %d of %d: %s", i+1, len(quotas), what)
			part, err := s.load.run(ctx, q)
			if err != nil {
				return err
			}
			rate[s], bytes = output.PerSecond(float64(part.bytes)/1e6, part.took), part.bytes
			r.Entries += part.entries
		}
		single.p.Say("round %d of %d: the store itself", i+1, len(quotas))
		x, err := single.at.rawCreates(ctx, bytes, 0)
		if err != nil {
			return err
		}
		if x.missing == "" {
			raw = append(raw, output.PerSecond(float64(x.bytes)/1e6, x.took))
		}
		r.Rounds++
		r.Ratios = append(r.Ratios, output.Round(rate[together]/max(rate[single], 1e-9)))
		r.MBRounds, r.SingleRounds = append(r.MBRounds, output.Round(rate[together])), append(r.SingleRounds, output.Round(rate[single]))
	}
	r.Ratio, r.MBPerS, r.SingleMBPerS, r.RawMBPerS = output.Round(median(r.Ratios)), output.Round(median(r.MBRounds)), output.Round(median(r.SingleRounds)), output.Round(median(raw))
	return nil
}

func (r *scaleResult) print(w io.Writer, ink output.Ink) error {
	return output.Fields(w, ink, [][2]string{
		{"appended", fmt.Sprintf("%s entries of %s to %s, %s", output.Count(r.Entries), output.Size(r.Size), output.Plural(r.Logs, "log"), output.Plural(r.Rounds, "round"))},
		{fmt.Sprintf("%d nodes", r.Nodes), fmt.Sprintf("%s MB/s  %s", ink.Bold(output.Digits(r.MBPerS)), ink.Dim(fmt.Sprintf("rounds: %s; %d of them wrote", spread(r.MBRounds), r.Writers)))},
		{"a single node", fmt.Sprintf("%s MB/s  %s", output.Digits(r.SingleMBPerS), ink.Dim("rounds: "+spread(r.SingleRounds)))},
		{"the store itself", fmt.Sprintf("%s MB/s", output.Digits(r.RawMBPerS))},
		{"ratio", fmt.Sprintf("%s of the single node's  %s", ink.Bold(output.Digits(r.Ratio)), ink.Dim("rounds: "+spread(r.Ratios)))},
		{"verified", r.text(ink)},
	})
}
