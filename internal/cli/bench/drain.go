package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/rpc/client"
)

// drainBenchmark takes all logs off a node, again and again, and measures how
// long appends stand still.
type drainBenchmark struct {
	clusterBench
	logs int
	calm time.Duration // measured before each drain
}

// drainResult is what it found. Times are in milliseconds.
type drainResult struct {
	Case         string    `json:"case"`
	Nodes        int       `json:"nodes"`
	Logs         int       `json:"logs"`
	Rate         float64   `json:"rate"`
	Rounds       int       `json:"rounds"`
	P99          float64   `json:"p99_ms"`               // of the entries that were due while a node was drained; median of the rounds
	WorstP99     float64   `json:"worst_of_logs_p99_ms"` // of each log's slowest entry; median of the rounds
	Max          float64   `json:"max_ms"`               // of all rounds
	CalmP99      float64   `json:"calm_p99_ms"`          // before; median of the rounds
	Drain        float64   `json:"drain_ms"`             // until the node may be stopped; median of the rounds
	Acknowledged int64     `json:"acknowledged"`
	Drains       []waits   `json:"rounds_drains"`
	DrainRounds  []float64 `json:"rounds_drain_ms"`
	verification
}

func newBenchDrainCommand() *cobra.Command {
	b := &drainBenchmark{clusterBench: clusterBench{flags: []string{"--moves-per-second", "0"}}}
	cmd := &cobra.Command{
		Use:   "drain",
		Short: "Drain a node, and measure append latency meanwhile",
		Long: `Start a cluster with one process per node, and append to many logs in turn at a steady
rate. Each round moves all logs to one node and then drains it, as wpd cluster drain does.

The benchmark measures the entries scheduled during the drain, from their scheduled time
until any node acknowledges them, and the slowest such entry of each log. At the end it
reads everything back and checks it.`,
		Example: "  wpd bench drain\n  wpd bench drain --logs 5000 --rounds 5 -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if b.logs < 1 || b.logs > 20_000 {
				return exit.Usagef(cmd, "--logs is %d; want 1 to 20,000", b.logs)
			}
			if b.rate == 0 {
				return exit.Usagef(cmd, "--rate is 0; want up to 10,000")
			}
			if b.calm <= 0 {
				return exit.Usagef(cmd, "--calm is %v; want a time", b.calm)
			}
			return b.runAndPrint(cmd, benchKey{Case: "drain", Logs: b.logs, Rate: b.rate}, b.run)
		},
	}
	b.addFlags(cmd)
	f := cmd.Flags()
	f.IntVar(&b.logs, "logs", 1000, "number of logs on the drained node")
	f.Float64Var(&b.rate, "rate", 2000, "total appends per second")
	f.IntVar(&b.rounds, "rounds", 5, "number of drains; the nodes take turns")
	f.DurationVar(&b.calm, "calm", 3*time.Second, "how long to measure appends before each drain")
	return cmd
}

func (b *drainBenchmark) run(ctx context.Context, c *devcluster.Cluster, p *output.Progress) (_ clusterResult, err error) {
	if _, err := c.Settled(ctx); err != nil {
		return nil, err
	}
	if err := gather(ctx, c, 0, 0); err != nil { // so that all logs begin there
		return nil, err
	}
	p.Say("making %s logs", output.Count(b.logs))
	load, logs, err := openWriters(ctx, c, b.logs)
	if err != nil {
		return nil, err
	}
	t := startTrickle(ctx, logs, load, b.rate)
	r := &drainResult{Case: "drain", Nodes: b.nodes, Logs: b.logs, Rate: b.rate}
	var p99, worst, calm []float64
	for i := range b.rounds {
		p.Say("round %d of %d", i+1, b.rounds)
		before, during, took, err := b.round(ctx, c, t, i%b.nodes)
		if err != nil {
			t.stop()
			return nil, errors.Join(fmt.Errorf("round %d: %w", i+1, err), t.end())
		}
		w := during.waits()
		r.Rounds++
		r.Max = max(r.Max, w.Max)
		r.Drains, r.DrainRounds = append(r.Drains, w), append(r.DrainRounds, output.Round(took.Seconds()*1e3))
		p99, worst, calm = append(p99, w.P99), append(worst, w.WorstP99), append(calm, before.waits().P99)
	}
	r.P99, r.WorstP99, r.CalmP99, r.Drain = output.Round(median(p99)), output.Round(median(worst)), output.Round(median(calm)), output.Round(median(r.DrainRounds))
	problem := t.end()
	r.Acknowledged = t.entries()
	if problem == nil {
		p.Say("reading everything back")
		problem = t.verify(ctx)
	}
	r.verification = verified(problem)
	return r, ctx.Err()
}

// round has a node write all logs, and takes them off it.
func (b *drainBenchmark) round(ctx context.Context, c *devcluster.Cluster, t *trickle, node int) (before, during *stretch, took time.Duration, err error) {
	if err := gather(ctx, c, node, uint64(b.logs)); err != nil {
		return nil, nil, 0, err
	}
	if err := fillAll(ctx, c); err != nil {
		return nil, nil, 0, err
	}
	if _, err := t.next(); err != nil {
		return nil, nil, 0, err
	}
	if err := retry.Sleep(ctx, b.calm); err != nil {
		return nil, nil, 0, err
	}
	if before, err = t.next(); err != nil {
		return nil, nil, 0, err
	}
	begin := time.Now()
	if err := c.Admin.DrainNode(ctx, c.Nodes[node].Name, nil); err != nil {
		return nil, nil, 0, err
	}
	took = time.Since(begin)
	during, err = t.next()
	return before, during, took, err
}

// fillAll ends the drains of gather, and waits until the cluster can lose a node again: the
// drained nodes have given up their votes.
func fillAll(ctx context.Context, c *devcluster.Cluster) error {
	for _, x := range c.Nodes {
		if err := c.Admin.FillNode(ctx, x.Name); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, devcluster.StartWait)
	defer cancel()
	for {
		nodes, err := c.Admin.Nodes(ctx)
		voters, healthy := client.CountVoters(nodes, devcluster.StartWait, "")
		if err == nil && healthy-1 > voters/2 {
			return nil
		}
		if retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return fmt.Errorf("the cluster has %d healthy voters of %d: %w", healthy, voters, errors.Join(err, ctx.Err()))
		}
	}
}

// gather drains all nodes but one, and waits until that one writes so many logs.
func gather(ctx context.Context, c *devcluster.Cluster, node int, logs uint64) error {
	if err := c.Admin.FillNode(ctx, c.Nodes[node].Name); err != nil {
		return err
	}
	for i, x := range c.Nodes {
		if i != node {
			if err := c.Admin.DrainNode(ctx, x.Name, nil); err != nil {
				return err
			}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, devcluster.StartWait)
	defer cancel()
	for {
		nodes, err := c.Admin.Nodes(ctx)
		if err != nil {
			return err
		}
		ready, has := true, uint64(0)
		for _, n := range nodes {
			if n.GetNodeId() == c.Nodes[node].Name {
				has, ready = n.GetLogs(), ready && !n.GetDraining()
			} else {
				ready = ready && n.GetDraining() && n.GetLogs() == 0
			}
		}
		if ready && has >= logs {
			return nil
		}
		if err := retry.Sleep(ctx, 50*time.Millisecond); err != nil {
			return fmt.Errorf("node %s writes %d of %d logs: %w", c.Nodes[node].Name, has, logs, err)
		}
	}
}

func (r *drainResult) print(w io.Writer, ink output.Ink) error {
	return output.Fields(w, ink, [][2]string{
		{"drained", fmt.Sprintf("%s logs, one of %d nodes, in %s  (%s)", output.Count(r.Logs), r.Nodes, msText(r.Drain), output.Plural(r.Rounds, "round"))},
		{"appends meanwhile", fmt.Sprintf("p99 %s  worst %s  (%s a second; p99 before %s)", msText(r.P99), msText(r.Max), output.Digits(r.Rate), msText(r.CalmP99))},
		{"slowest of each log", fmt.Sprintf("p99 %s", msText(r.WorstP99))},
		{"acknowledged", output.Entries(uint64(r.Acknowledged))},
		{"verified", r.text(ink)},
	})
}
