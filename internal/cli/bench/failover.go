package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// failoverBenchmark kills the node that writes a log, again and again, and
// measures how long appends stand still.
type failoverBenchmark struct {
	clusterBench
	leading float64 // share of the rounds
	signal  string  // a key of failoverSignals
	journal bool
	idle    int // logs that the writer has beside the measured one
}

// failoverSignals are what the writer may get. This system may lack one: nil.
var failoverSignals = map[string]os.Signal{"KILL": os.Kill, "STOP": devcluster.PauseSignal, "TERM": syscall.SIGTERM}

// failoverResult is what it found. Times are in milliseconds.
type failoverResult struct {
	Case         string    `json:"case"`
	Nodes        int       `json:"nodes"`
	Rate         float64   `json:"rate"`
	Leading      float64   `json:"leading"`          // share of the rounds in which the killed one was to lead
	Signal       string    `json:"signal,omitempty"` // empty: KILL
	Journal      bool      `json:"journal,omitempty"`
	Logs         int       `json:"logs,omitempty"` // idle ones
	Rounds       int       `json:"rounds"`
	TTL          float64   `json:"lease_ttl_ms"`
	Followers    int       `json:"rounds_of_followers"` // the killed one did not lead
	P50          float64   `json:"p50_ms"`              // of these
	Max          float64   `json:"max_ms"`
	Leaders      int       `json:"rounds_of_leaders"` // the killed one led as well
	LeaderP50    float64   `json:"leader_p50_ms"`
	LeaderMax    float64   `json:"leader_max_ms"`
	All          []float64 `json:"rounds_ms"`
	Acknowledged int64     `json:"acknowledged"`
	verification
}

func newBenchFailoverCommand() *cobra.Command {
	b := &failoverBenchmark{}
	cmd := &cobra.Command{
		Use:   "failover",
		Short: "Kill a log's writer repeatedly, and measure the failover time",
		Long: `Start a cluster with one process per node, append to a log at a steady rate, and
repeatedly kill -9 the node that writes it. Each killed node is restarted before the next
kill. The benchmark measures the time from the kill until another node acknowledges an
append that began after the kill. At the end it reads everything back and checks it.

Replacing a writer that is also the Raft leader takes longer, because an election comes
first. --leading is the share of rounds in which the writer leads; the benchmark transfers
leadership before the kill to arrange that. It reports both kinds of round separately.

--signal STOP pauses the writer instead, so that it falls silent with its ports open.
--signal TERM stops it in good order, and measures the longest append until it has exited.`,
		Example: "  wpd bench failover --rounds 20\n  wpd bench failover --rounds 20 --leading 1\n  wpd bench failover --signal TERM --logs 3000\n  wpd bench failover --nodes 5 -o json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case !(b.leading >= 0 && b.leading <= 1):
				return exit.Usagef(cmd, "--leading is %v; want 0 to 1", b.leading)
			case b.rate == 0:
				return exit.Usagef(cmd, "--rate is 0; want up to 10,000")
			case failoverSignals[b.signal] == nil:
				return exit.Usagef(cmd, "--signal is %q; want KILL, TERM or, on Unix, STOP", b.signal)
			case b.idle < 0 || b.idle > 20_000:
				return exit.Usagef(cmd, "--logs is %d; want 0 to 20,000", b.idle)
			case b.idle > 0:
				b.flags = []string{"--moves-per-second", "0"}
			}
			return b.runAndPrint(cmd, b.key(), b.run)
		},
	}
	b.addFlags(cmd)
	f := cmd.Flags()
	f.IntVar(&b.rounds, "rounds", 20, "number of kills")
	f.Float64Var(&b.leading, "leading", 0.5, "share of rounds in which the writer is also the Raft leader, 0 to 1")
	f.Float64Var(&b.rate, "rate", 500, "appends per second")
	f.StringVar(&b.signal, "signal", "KILL", "what the writer gets: KILL, STOP or TERM")
	cmdline.CompleteValues(cmd, "signal", "KILL", "STOP", "TERM")
	f.BoolVar(&b.journal, "journal", false, "use a log with journal durability")
	f.IntVar(&b.idle, "logs", 0, "number of idle logs that the writer has too")
	f.StringVar(&b.binary, "binary", "", "another wpd for the nodes to run, for example an earlier version")
	return cmd
}

// key leaves the default signal out, so that results of earlier versions can be compared.
func (b *failoverBenchmark) key() benchKey {
	k := benchKey{Case: "failover", Rate: b.rate, Leading: b.leading, Journal: b.journal, Logs: b.idle}
	if b.signal != "KILL" {
		k.Signal = b.signal
	}
	return k
}

func (b *failoverBenchmark) run(ctx context.Context, c *devcluster.Cluster, p *output.Progress) (_ clusterResult, err error) {
	var config wpd.LogConfig
	if b.journal {
		config.Durability = wpd.DurabilityJournal
	}
	log, err := c.Client.Create(ctx, "failover", config)
	if err == nil {
		err = b.eachIdle(ctx, func(ctx context.Context, name string) error {
			_, err := c.Client.Create(ctx, name, config)
			return err
		})
	}
	if err != nil {
		return nil, err
	}
	load, err := devcluster.StartSteady(ctx, log, b.rate)
	if err != nil {
		return nil, err
	}
	r := &failoverResult{Case: "failover", Nodes: b.nodes, Rate: b.rate, Leading: b.leading, TTL: node.LeaseTTLDefault.Seconds() * 1e3}
	r.Signal, r.Journal, r.Logs = b.key().Signal, b.journal, b.idle
	var followers, leaders []float64
	for r.Rounds < b.rounds {
		p.Say("round %d of %d", r.Rounds+1, b.rounds)
		led := b.leads(r.Rounds)
		took, err := b.round(ctx, c, log, load, led)
		if err != nil {
			_ = load.Stop() // what went wrong first is the error that counts
			return nil, fmt.Errorf("round %d: %w", r.Rounds+1, err)
		}
		r.Rounds++
		ms := output.Round(float64(took) / 1e6)
		if r.All = append(r.All, ms); led {
			leaders = append(leaders, ms)
		} else {
			followers = append(followers, ms)
		}
	}
	r.Followers, r.P50, r.Max = len(followers), output.Round(median(followers)), most(followers)
	r.Leaders, r.LeaderP50, r.LeaderMax = len(leaders), output.Round(median(leaders)), most(leaders)
	problem := load.Stop()
	r.Acknowledged = int64(load.Count())
	if problem == nil {
		p.Say("reading everything back")
		problem = load.Verify(ctx, log)
	}
	r.verification = verified(problem)
	return r, ctx.Err()
}

func most(v []float64) float64 {
	if len(v) == 0 {
		return 0
	}
	return slices.Max(v)
}

// leads says whether the writer is to lead in a round, counted from 0: the rounds
// in which it does are spread evenly.
func (b *failoverBenchmark) leads(round int) bool {
	return math.Floor(float64(round+1)*b.leading) > math.Floor(float64(round)*b.leading)
}

// eachIdle calls f with the name of each idle log, several at a time.
func (b *failoverBenchmark) eachIdle(ctx context.Context, f func(ctx context.Context, name string) error) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(64)
	for i := range b.idle {
		g.Go(func() error { return f(ctx, fmt.Sprint("idle-", i)) })
	}
	return g.Wait()
}

// round signals the writer, which leads or does not, measures, and starts it again.
func (b *failoverBenchmark) round(ctx context.Context, c *devcluster.Cluster, log *wpd.Log, load *devcluster.Steady, leads bool) (took time.Duration, err error) {
	i, err := b.arrange(ctx, c, log, leads)
	if err != nil {
		return 0, err
	}
	writer := c.Nodes[i]
	if err := b.eachIdle(ctx, func(ctx context.Context, name string) error {
		_, err := c.Admin.MoveLog(ctx, name, writer.Name)
		return err
	}); err != nil {
		return 0, err
	}
	if err := load.Flows(ctx); err != nil {
		return 0, err
	}
	load.Worst()
	if took, err = b.pause(ctx, writer, load); err != nil {
		_ = writer.Cmd.Process.Kill() // it may be paused
		return 0, err
	}
	return took, c.Restart(ctx, i)
}

// pause signals the writer and returns for how long appends stood still. The writer ends.
func (b *failoverBenchmark) pause(ctx context.Context, writer *devcluster.Node, load *devcluster.Steady) (time.Duration, error) {
	sent := time.Now()
	if err := writer.Cmd.Process.Signal(failoverSignals[b.signal]); err != nil {
		return 0, err
	}
	if b.signal == "TERM" {
		select {
		case <-writer.Ended:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
		err := load.Flows(ctx)
		return load.Worst(), err
	}
	first, err := load.After(ctx, sent.Add(devcluster.SignalDelay))
	if err == nil && b.signal == "STOP" {
		err = writer.Cmd.Process.Kill()
	}
	return first.Sub(sent), err
}

// arrange sees to it that the writer of the log leads, or that another node does,
// and returns the writer's number.
func (b *failoverBenchmark) arrange(ctx context.Context, c *devcluster.Cluster, log *wpd.Log, leads bool) (writer int, err error) {
	ctx, cancel := context.WithTimeout(ctx, devcluster.StartWait)
	defer cancel()
	for {
		nodes, err := c.Settled(ctx)
		if err != nil {
			return 0, err
		}
		info, err := log.KnownInfo(ctx)
		if err != nil {
			return 0, err
		}
		led := slices.ContainsFunc(nodes, func(n *adminv1.Node) bool { return n.GetNodeId() == info.Writer && n.GetRole() == "leader" })
		if led == leads {
			return c.Index(info.Writer)
		}
		to := info.Writer
		if led {
			to = "" // any other
		}
		if _, err := c.Admin.TransferLeader(ctx, to); err != nil && !errors.Is(err, wpd.ErrUnavailable) && !errors.Is(err, wpd.ErrUncertain) {
			return 0, fmt.Errorf("transfer leadership to %q: %w", to, err)
		}
	}
}

func (r *failoverResult) print(w io.Writer, ink output.Ink) error {
	verb := map[string]string{"": "killed", "STOP": "paused", "TERM": "terminated"}[r.Signal]
	line := func(n int, p50, most float64) string {
		if n == 0 {
			return "never happened"
		}
		return fmt.Sprintf("p50 %s  worst %s  (%s)", msText(p50), msText(most), output.Plural(n, "round"))
	}
	return output.Fields(w, ink, [][2]string{
		{"nodes", fmt.Sprintf("%d, leases of %s", r.Nodes, msText(r.TTL))},
		{"writer " + verb, line(r.Followers, r.P50, r.Max)},
		{"writer that also led", line(r.Leaders, r.LeaderP50, r.LeaderMax)},
		{"acknowledged", output.Entries(uint64(r.Acknowledged))},
		{"verified", r.text(ink)},
	})
}

func msText(ms float64) string { return output.Duration(time.Duration(ms * float64(time.Millisecond))) }
