package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/config"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/cli/servecmd"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
)

// takeoverBenchmark kills a node that writes many logs on a long chain, on a
// store that answers late.
type takeoverBenchmark struct {
	clusterBench
	logs      int
	fragments uint64
	delay     time.Duration
	store     storeProfile // in place of delay
	seed      uint64       // of store
}

// takeoverResult is what it found. Times are in milliseconds.
type takeoverResult struct {
	Case      string    `json:"case"`
	Nodes     int       `json:"nodes"`
	Logs      int       `json:"logs"`
	Wanted    uint64    `json:"fragments_wanted"` // of the chain, at least
	Fragments uint64    `json:"fragments"`        // of the chain, in the last round
	DelayMs   float64   `json:"delay_ms"`
	Rounds    int       `json:"rounds"`
	P50       float64   `json:"p50_ms"`     // from when the lease had lapsed until an append was acknowledged; median
	Max       float64   `json:"max_ms"`     // likewise, the worst
	Sealed    float64   `json:"sealed_ms"`  // likewise, until the chain was sealed; median
	AllLogs   float64   `json:"all_ms"`     // likewise, until one was to each of the logs; median
	Lapse     float64   `json:"lapse_ms"`   // from the kill until the lease had lapsed; median
	All       []float64 `json:"rounds_ms"`  // of P50
	AllRounds []float64 `json:"rounds_all"` // of AllLogs
	Entries   int64     `json:"entries"`
	verification

	StoreProfile string `json:"store_profile,omitempty"`
}

func newBenchTakeoverCommand() *cobra.Command {
	b := &takeoverBenchmark{}
	cmd := &cobra.Command{
		Use:   "takeover",
		Short: "Kill the writer of many logs on a slow store, and measure the takeover",
		Long: `Start a cluster with one process per node, on a store that delays every request. One node
writes all logs, on a chain with --fragments fragments in one segment. Then kill -9 it.

The benchmark measures from the moment the leader ends that node's lease: until another
node acknowledges an append to one log, and until appends to all logs are acknowledged. It
starts those appends together, once the first has succeeded.

With --store-profile, each node sees a model of a cloud's store instead of the delay.`,
		Example: "  wpd bench takeover\n  wpd bench takeover --logs 1000 --fragments 1000 --rounds 1",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			switch {
			case b.logs < 1 || b.logs > 50_000:
				return exit.Usagef(cmd, "--logs is %d; want 1 to 50,000", b.logs)
			case b.fragments < 1 || b.fragments > 100_000:
				return exit.Usagef(cmd, "--fragments is %d; want 1 to 100,000", b.fragments)
			case b.delay < 0 || b.delay > time.Second:
				return exit.Usagef(cmd, "--delay is %v; want up to 1s", b.delay)
			case b.store.given() && cmd.Flags().Changed("delay"):
				return exit.Usagef(cmd, "--store-profile replaces --delay; give only one of them")
			case !b.store.given() && cmd.Flags().Changed("seed"):
				return exit.Usagef(cmd, "--seed is for --store-profile")
			}
			b.command = []string{"bench", "node", "--delay", b.delay.String()}
			if b.store.given() {
				b.delay = 0
				b.command = []string{"bench", "node", "--" + storeProfileFlag, b.store.name, "--seed", fmt.Sprint(b.seed)}
			}
			b.flags = []string{"--moves-per-second", "0", "--cut-fragments", fmt.Sprint(1 << 20), "--cut-age", "24h"}
			return b.runAndPrint(cmd, benchKey{Case: "takeover", Logs: b.logs, DelayMs: b.delay.Seconds() * 1e3, Wanted: b.fragments, StoreProfile: b.store.name}, b.run)
		},
	}
	b.addFlags(cmd)
	f := cmd.Flags()
	f.IntVar(&b.logs, "logs", 10_000, "number of logs on the killed node")
	f.Uint64Var(&b.fragments, "fragments", 4096, "minimum number of fragments in its chain")
	f.DurationVar(&b.delay, "delay", 30*time.Millisecond, "delay of every store request")
	b.store.addFlag(f)
	f.Uint64Var(&b.seed, "seed", 1, "random seed for --store-profile")
	f.IntVar(&b.rounds, "rounds", 3, "number of kills")
	return cmd
}

// takeoverProducers append at a time while a chain is filled.
const takeoverProducers = 64

func (b *takeoverBenchmark) run(ctx context.Context, c *devcluster.Cluster, p *output.Progress) (_ clusterResult, err error) {
	t := &takeover{b: b, c: c, p: p}
	if err := t.begin(ctx); err != nil {
		return nil, err
	}
	r := &takeoverResult{Case: "takeover", Nodes: b.nodes, Logs: b.logs, DelayMs: b.delay.Seconds() * 1e3, Wanted: b.fragments, StoreProfile: b.store.name}
	var lapse, sealed []float64
	for r.Rounds < b.rounds {
		x, err := t.round(ctx, r.Rounds)
		if err != nil {
			return nil, fmt.Errorf("round %d: %w", r.Rounds+1, err)
		}
		r.Rounds++
		r.Fragments = x.fragments
		lapse, sealed = append(lapse, x.lapse), append(sealed, x.sealed)
		r.All, r.AllRounds = append(r.All, x.first), append(r.AllRounds, x.all)
	}
	r.P50, r.Max, r.AllLogs, r.Lapse, r.Sealed = output.Round(median(r.All)), slices.Max(r.All), output.Round(median(r.AllRounds)), output.Round(median(lapse)), output.Round(median(sealed))
	p.Say("reading everything back")
	var problem error
	for _, s := range t.load.streams {
		problem = errors.Join(problem, s.writer.Close())
		r.Entries += int64(s.acked.seq)
	}
	if problem == nil {
		problem = verifyStreams(ctx, t.logs, t.load.streams)
	}
	r.verification = verified(problem)
	return r, ctx.Err()
}

// takeover is one of them under way.
type takeover struct {
	b    *takeoverBenchmark
	c    *devcluster.Cluster
	p    *output.Progress
	logs []*wpd.Log
	load *load
}

// begin makes the logs, at the first round's victim.
func (t *takeover) begin(ctx context.Context) (err error) {
	if _, err := t.c.Settled(ctx); err != nil {
		return err
	}
	if err := gather(ctx, t.c, 0, 0); err != nil {
		return err
	}
	t.p.Say("making %s logs", output.Count(t.b.logs))
	t.load, t.logs, err = openWriters(ctx, t.c, t.b.logs)
	return err
}

// takenOver is what a round has found, in milliseconds.
type takenOver struct {
	fragments                 uint64
	lapse, sealed, first, all float64
}

// round fills a chain, kills its node, and measures.
func (t *takeover) round(ctx context.Context, n int) (x takenOver, err error) {
	t.p.Say("round %d of %d: filling a chain", n+1, t.b.rounds)
	victim := n % len(t.c.Nodes)
	if _, err := t.c.Settled(ctx); err != nil {
		return x, err
	}
	if x.fragments, err = t.fill(ctx, victim, n == 0); err != nil {
		return x, err
	}
	watching, err := watchTakeover(ctx, t.c, victim)
	if err != nil {
		return x, err
	}
	defer watching.Close() //nolint:errcheck // nothing is under way
	t.p.Say("round %d of %d: waiting for the take-over", n+1, t.b.rounds)
	killed := time.Now()
	if err := t.c.Nodes[victim].Cmd.Process.Kill(); err != nil {
		return x, err
	}
	s := t.load.streams[0]
	pending := s.writer.AppendAsync(ctx, wpd.Entry{Data: t.load.producers[0].payloads.next(s, SinceStart())})
	lapsed, sealed, err := awaitTakeover(ctx, watching)
	if err != nil {
		return x, err
	}
	lsn, err := pending.Wait(ctx)
	if err != nil {
		return x, err
	}
	first := time.Now()
	s.ack(s.seq, lsn)
	if _, err := t.load.run(ctx, quota{entries: int64(len(t.load.streams))}); err != nil {
		return x, err
	}
	ms := func(from, to time.Time) float64 { return output.Round(to.Sub(from).Seconds() * 1e3) }
	x.lapse, x.sealed, x.first, x.all = ms(killed, lapsed), ms(lapsed, sealed), ms(lapsed, first), ms(lapsed, time.Now())
	return x, t.c.Restart(ctx, victim)
}

// fill has a node write all logs, and its chain grow.
func (t *takeover) fill(ctx context.Context, victim int, fresh bool) (uint64, error) {
	if !fresh {
		if err := gather(ctx, t.c, victim, 0); err != nil {
			return 0, err
		}
	}
	admin, err := connect.AdminAt(ctx, t.c.Nodes[victim].GRPC)
	if err != nil {
		return 0, err
	}
	defer admin.Close() //nolint:errcheck // nothing is under way
	// All logs, and then so many of them at a time that each fragment has few
	// entries.
	if _, err := t.load.run(ctx, quota{entries: int64(len(t.load.streams))}); err != nil {
		return 0, err
	}
	few := &load{producers: make([]*producer, takeoverProducers), sync: true}
	for i := range few.producers {
		few.producers[i] = &producer{payloads: newPayloads(t.load.producers[0].payloads.size, 1, i)}
	}
	for i, s := range t.load.streams {
		p := few.producers[i%len(few.producers)]
		p.streams = append(p.streams, s)
	}
	few.producers = slices.DeleteFunc(few.producers, func(p *producer) bool { return len(p.streams) == 0 })
	for {
		s, err := admin.Status(ctx)
		if err != nil {
			return 0, err
		}
		have := s.GetStats().GetCreates()
		if have >= t.b.fragments {
			break
		}
		more := min(int64(t.b.fragments-have), 1024) // about, as each fragment has one or a few
		if _, err := few.run(ctx, quota{entries: max(more, int64(len(few.producers)))}); err != nil {
			return 0, err
		}
	}
	if err := gather(ctx, t.c, victim, uint64(t.b.logs)); err != nil {
		return 0, err
	}
	if err := fillAll(ctx, t.c); err != nil {
		return 0, err
	}
	s, err := admin.Status(ctx)
	return s.GetStats().GetCreates(), err
}

// watchTakeover connects to the leader, which must outlive the victim. The victim usually
// leads at first, because it was the only voter while the others were drained.
func watchTakeover(ctx context.Context, c *devcluster.Cluster, victim int) (*client.Admin, error) {
	ctx, cancel := context.WithTimeout(ctx, devcluster.StartWait)
	defer cancel()
	for {
		nodes, err := c.Settled(ctx)
		if err != nil {
			return nil, err
		}
		leader := nodes[slices.IndexFunc(nodes, func(n *adminv1.Node) bool { return n.GetRole() == "leader" })]
		if leader.GetNodeId() != c.Nodes[victim].Name {
			return connect.AdminAt(ctx, leader.GetGrpcAddr())
		}
		_, err = c.Admin.TransferLeader(ctx, "")
		if retry.Sleep(ctx, 50*time.Millisecond) != nil {
			return nil, fmt.Errorf("node %s still leads: %w", leader.GetNodeId(), errors.Join(err, ctx.Err()))
		}
	}
}

// awaitTakeover waits until a chain is being sealed, and until none is any more.
func awaitTakeover(ctx context.Context, leader *client.Admin) (lapsed, sealed time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, devcluster.StartWait)
	defer cancel()
	for {
		s, err := leader.Cluster(ctx)
		switch {
		case err != nil:
			return lapsed, sealed, err
		case lapsed.IsZero() && s.GetChainsSealing() > 0:
			lapsed = time.Now()
		case !lapsed.IsZero() && s.GetChainsSealing() == 0:
			return lapsed, time.Now(), nil
		}
		if err := retry.Sleep(ctx, 2*time.Millisecond); err != nil {
			return lapsed, sealed, fmt.Errorf("no node has taken over: %w", err)
		}
	}
}

func (r *takeoverResult) print(w io.Writer, ink output.Ink) error {
	store := "a store that answers after " + msText(r.DelayMs)
	if r.StoreProfile != "" {
		store = "store profile " + r.StoreProfile
	}
	return output.Fields(w, ink, [][2]string{
		{"taken over", fmt.Sprintf("%s logs, %s fragments, %s  (%s)", output.Count(r.Logs), output.Count(r.Fragments), store, output.Plural(r.Rounds, "round"))},
		{"lease ended", fmt.Sprintf("%s after the kill", msText(r.Lapse))},
		{"sealed", fmt.Sprintf("%s after that", msText(r.Sealed))},
		{"first append", fmt.Sprintf("p50 %s  worst %s", ink.Bold(msText(r.P50)), msText(r.Max))},
		{"one to each log", fmt.Sprintf("p50 %s", msText(r.AllLogs))},
		{"acknowledged", output.Entries(uint64(r.Entries))},
		{"verified", r.text(ink)},
	})
}

// newBenchNodeCommand is a node of bench takeover: wpd serve, on a store that
// answers late.
func newBenchNodeCommand() *cobra.Command {
	s := config.New()
	var delay time.Duration
	var store storeProfile
	var seed uint64
	cmd := &cobra.Command{
		Use:    "node",
		Short:  "A node of bench takeover",
		Hidden: true,
		Args:   cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			s.NoteFlags(cmd)
			ctx, cancel := cmdline.UntilInputEnds(cmd.Context(), cmd.InOrStdin())
			defer cancel()
			bucket, err := drivers.Open(ctx, s.Node.Bucket, blobstore.Options{})
			if err != nil {
				return err
			}
			s.Node.Store = store.apply(bucket, seed, blobstore.Options{})
			if !store.given() {
				s.Node.Store = newSlowStore(bucket, lateness{creates: delay, others: delay})
			}
			defer func() { err = errors.Join(err, s.Node.Store.Close()) }()
			return (&servecmd.Daemon{Settings: s, Out: cmd.ErrOrStderr()}).Run(ctx)
		},
	}
	s.AddFlags(cmd)
	cmd.Flags().DurationVar(&delay, "delay", 0, "delay of every store request")
	store.addFlag(cmd.Flags())
	cmd.Flags().Uint64Var(&seed, "seed", 1, "random seed for --store-profile")
	cmd.Flags().Bool("end-with-stdin", true, "ignored: this node always stops when standard input closes")
	return cmd
}
