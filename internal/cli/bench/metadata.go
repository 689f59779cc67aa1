package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/logservice"
)

// metadataBenchmark measures what many logs cost, of which few are active.
type metadataBenchmark struct {
	clusterBench
	logs        int
	memoryLimit cmdline.ByteSize
	duration    time.Duration // of the active phase and of the idle one; 0: by the number of logs
	gcInterval  time.Duration
}

const (
	// metadataLogsMax bounds what a run asks of a machine. The logs' names sort by number only below it.
	metadataLogsMax = 1_000_000
	// metadataActive is how many logs are active.
	metadataActive = 1000
	// metadataTurn is the time between two appends to an active log.
	metadataTurn = time.Second
	// metadataSingles is how many logs are created one at a time, to measure the latency.
	metadataSingles = 200
)

func newBenchMetadataCommand() *cobra.Command {
	b := &metadataBenchmark{}
	cmd := &cobra.Command{
		Use:   "metadata",
		Short: "Create many logs, and measure memory, latency, idle CPU and restart time",
		Long: `Measure what many logs cost, of which 1,000 are active. The benchmark starts a cluster with
one process per node, or a stateless node, and goes through these phases:

1. It creates the logs with AppendIf, each with one entry. It runs wpd gc run, which
   compacts the creation's small objects, and measures each node's memory.
2. It appends to each active log once a second, and measures the latency. It then times
   single creations and pages of a listing at the leader, while the appends go on.
3. It kills the node that writes most active logs, and restarts it. The pause is the
   longest that an append has waited. For a stateless node that includes the restart.
4. It checks 20 pages of the listing, the active logs, and about 1,000 others.
5. It leaves the nodes idle, and measures their CPU.
6. It saves snapshots of the metadata, stops the nodes, and measures their last checkpoint.

The active and the idle phase also count the checkpoints and indexes that the nodes write.
Garbage collection and its checkpoint come every ten minutes, so a phase includes them for
certain only with --duration 11m, or with a shorter --gc-interval.

Each figure appears on stderr as soon as it is known, after the addresses of the nodes'
profiles. --compare also takes a run with another number of logs.`,
		Example: `  wpd bench metadata -o json >small.json
  wpd bench metadata --logs 1000000 --rounds 1 --memory-limit 4GiB --compare small.json
  wpd bench metadata --stateless --logs 100000`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := b.prepare(); err != nil {
				return exit.UsageError(cmd, err)
			}
			run := func(ctx context.Context, c *devcluster.Cluster, p *output.Progress) (clusterResult, error) {
				p.Clear()
				return b.newRun(c, cmd.ErrOrStderr()).run(ctx)
			}
			return b.runAndPrint(cmd, benchKey{Case: "metadata", Logs: b.logs}, run)
		},
	}
	b.addFlags(cmd)
	f := cmd.Flags()
	f.IntVar(&b.logs, "logs", 10_000, "number of logs")
	f.IntVar(&b.rounds, "rounds", 3, "number of snapshots and restarts")
	f.BoolVar(&b.stateless, "stateless", false, "measure one stateless node instead of a cluster")
	f.Var(&b.memoryLimit, "memory-limit", "memory_limit of each node (0: the node's default)")
	f.DurationVar(&b.duration, "duration", 0, "length of the active phase, and of the idle one (0: up to 20s and 2m, by the number of logs)")
	f.DurationVar(&b.gcInterval, "gc-interval", 0, "gc_interval of each node (0: the node's default)")
	return cmd
}

// prepare checks the flags, and passes on those that are for the nodes.
func (b *metadataBenchmark) prepare() error {
	switch {
	case b.logs < 1 || b.logs > metadataLogsMax:
		return fmt.Errorf("--logs is %d; want 1 to 1,000,000", b.logs)
	case b.duration != 0 && b.duration < metadataTurn:
		return fmt.Errorf("--duration is %v; want 0, or at least %v", b.duration, metadataTurn)
	case b.gcInterval != 0 && b.gcInterval < time.Second:
		return fmt.Errorf("--gc-interval is %v; want 0, or at least 1s", b.gcInterval)
	case b.memoryLimit != 0 && b.memoryLimit < 1<<20:
		return fmt.Errorf("--memory-limit is %s; want 0, or at least 1MiB", &b.memoryLimit)
	}
	if b.memoryLimit != 0 {
		b.flags = append(b.flags, "--memory-limit", b.memoryLimit.String())
	}
	if b.gcInterval != 0 {
		b.flags = append(b.flags, "--gc-interval", b.gcInterval.String())
	}
	return nil
}

// scaled is a time that grows with the logs. It is at least a turn, and reaches longest at so many logs.
func (b *metadataBenchmark) scaled(longest time.Duration, logs int) time.Duration {
	return max(metadataTurn, longest*time.Duration(min(b.logs, logs))/time.Duration(logs))
}

// activeTime is the same from 10,000 logs on, so that the percentiles can be compared.
func (b *metadataBenchmark) activeTime() time.Duration {
	return cmp.Or(b.duration, b.scaled(20*time.Second, 10_000))
}

// idleTime reaches the period at which Go collects an idle heap, whose cost matters only if that is large.
func (b *metadataBenchmark) idleTime() time.Duration {
	return cmp.Or(b.duration, max(b.scaled(30*time.Second, 10_000), b.scaled(2*time.Minute, metadataLogsMax)))
}

// restTime lets the nodes finish what the last phase has caused.
func (b *metadataBenchmark) restTime() time.Duration { return b.scaled(5*time.Second, 10_000) }

// bulk is how many logs are created concurrently. The others follow one at a time.
func (b *metadataBenchmark) bulk() int { return b.logs - min(metadataSingles, b.logs/2) }

// metadataRun is one run of the benchmark.
type metadataRun struct {
	*metadataBenchmark
	cluster *devcluster.Cluster
	result  *metadataResult
	stderr  io.Writer
	began   time.Time

	active  map[int]*stream // by the log's number
	appends *trickle

	fail   context.CancelCauseFunc
	killed sync.Map // the *devcluster.Node that are meant to end
}

func (b *metadataBenchmark) newRun(c *devcluster.Cluster, stderr io.Writer) *metadataRun {
	c.Wait += time.Duration(b.logs) * time.Millisecond // a slow restart is a result, and no error
	r := &metadataResult{Case: "metadata", Nodes: b.nodes, Logs: b.logs, Rounds: b.rounds, Stateless: b.stateless, MemoryLimit: int64(b.memoryLimit)}
	return &metadataRun{metadataBenchmark: b, cluster: c, result: r, stderr: stderr, began: time.Now()}
}

// say prints a line that stays, also without a terminal: a run may take an hour, and fail at its end.
func (r *metadataRun) say(format string, args ...any) {
	fmt.Fprintf(r.stderr, "%5.0fs  %s\n", time.Since(r.began).Seconds(), fmt.Sprintf(format, args...))
}

func (r *metadataRun) report(field [2]string) { r.say("%s: %s", field[0], field[1]) }

func (r *metadataRun) run(ctx context.Context) (clusterResult, error) {
	ctx, r.fail = context.WithCancelCause(ctx)
	defer r.fail(nil)
	for _, x := range r.cluster.Nodes {
		go r.watch(ctx, x)
		r.say("node %s: gRPC %s, profiles at http://%s/debug/pprof/", x.Name, x.GRPC, x.HTTP)
	}
	for _, phase := range []func(context.Context) error{r.createBulk, r.compact, r.measureMemory, r.whileActive, r.verify, r.measureIdle, r.saveSnapshots} {
		if err := phase(ctx); err != nil {
			return nil, cmp.Or(context.Cause(ctx), err)
		}
	}
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	r.say("stopping the nodes")
	devcluster.StopNodes(r.cluster.Nodes)
	if err := r.measureCheckpoint(); err != nil {
		return nil, err
	}
	return r.result, nil
}

// watch fails the run if a node ends by itself, as when it is out of memory.
func (r *metadataRun) watch(ctx context.Context, x *devcluster.Node) {
	select {
	case <-x.Ended:
		if _, meant := r.killed.Load(x); !meant {
			r.fail(fmt.Errorf("node %s has ended: %w", x.Name, x.Err))
		}
	case <-ctx.Done():
	}
}

// compact does the work that the creation leaves behind, which would otherwise fall into any later phase.
func (r *metadataRun) compact(ctx context.Context) error {
	c, err := wpd.Dial(ctx, r.cluster.Nodes[0].GRPC)
	if err != nil {
		return err
	}
	began := time.Now()
	report, err := c.Service().RunGC(ctx, logservice.Cycle{})
	if err == nil {
		r.say("compacted and collected in %s: %d objects deleted", output.Duration(time.Since(began)), report.DeletedObjects)
	}
	return errors.Join(err, c.Close())
}

// verify reads through the node that restarted last. A difference is a result, so the run goes on.
func (r *metadataRun) verify(ctx context.Context) error {
	r.say("checking the listing, and reading logs")
	c, err := wpd.Dial(ctx, r.cluster.Nodes[r.result.lastRestarted].GRPC)
	if err != nil {
		return err
	}
	r.result.verification = verified(checkMetadataLogs(ctx, c, r.logs, r.active))
	r.say("verified: %s", cmp.Or(r.result.VerifyProblem, "yes"))
	return errors.Join(c.Close(), ctx.Err())
}

// saveSnapshots saves all metadata several times.
func (r *metadataRun) saveSnapshots(ctx context.Context) error {
	x := r.result
	for range r.rounds {
		var n countingWriter
		begin := time.Now()
		if err := r.cluster.Admin.SaveSnapshot(ctx, &n); err != nil {
			return err
		}
		x.SnapshotRound = append(x.SnapshotRound, msSince(begin))
		x.Snapshot = max(x.Snapshot, int64(n))
	}
	x.SnapshotMs = output.Round(median(x.SnapshotRound))
	x.SnapshotMax = most(x.SnapshotRound)
	x.BytesPerLog = output.Round(float64(x.Snapshot) / float64(x.Logs))
	r.report(x.snapshotField())
	return nil
}

// countingWriter counts bytes.
type countingWriter int64

func (w *countingWriter) Write(b []byte) (int, error) {
	*w += countingWriter(len(b))
	return len(b), nil
}

func msSince(begin time.Time) float64 { return output.Round(time.Since(begin).Seconds() * 1e3) }

func (r *metadataRun) rest(ctx context.Context) error { return retry.Sleep(ctx, r.restTime()) }
