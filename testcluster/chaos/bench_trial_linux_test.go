package chaos

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
)

const (
	trialZones = 3
	// trialRate is the appends per second to all logs together. Each is a request to the store, and
	// 24 nodes with more would keep two cores busy without any fault.
	trialRate = 100
	// slowAppend is the time from which an append counts as held up by a fault. On the model of
	// S3, one create in a thousand takes 0.6 s.
	slowAppend = time.Second
	// quickFor is how long no append must be slow for a fault to count as overcome. It spans two
	// pauses of a starved node.
	quickFor = 5 * time.Second
)

// trial is one round of a benchmark: a new cluster with default settings on the model of S3, and
// a client that appends to all logs at a steady rate. Rounds share nothing, because a cluster
// remembers which nodes were sick.
type trial struct {
	*cluster
	store  *chaosStore
	client *wpd.Client
	logs   []*wpd.Log
	steady []*devcluster.Steady // by log
	loads  []timedLoad          // those, and others
}

// timedLoad is what devcluster.Steady measures.
type timedLoad interface {
	After(ctx context.Context, moment time.Time) (time.Time, error)
	Worst() time.Duration
}

// planTrial makes n nodes in three zones, and does not start them. change may be nil.
func planTrial(b *testing.B, n int, change func(cl *cluster)) *trial {
	store := newMemoryStore(b)
	cl := planCluster(b, n, func(cl *cluster) {
		cl.dir = filepath.Join(b.ArtifactDir(), time.Now().Format("150405.000")) // for the nodes' output
		require.NoError(b, os.Mkdir(cl.dir, 0o700))
		cl.disk = b.TempDir()
		cl.bucket, cl.seen = store.url, store.modelWay
		cl.more = []string{"--lease-ttl", node.LeaseTTLDefault.String()}
		if change != nil {
			change(cl)
		}
	})
	return &trial{cluster: cl, store: store}
}

// newTrial starts n nodes and gives each a log.
func newTrial(b *testing.B, n int, change func(cl *cluster)) *trial {
	t := planTrial(b, n, change)
	founders := min(n, 5)
	for i, x := range t.nodes {
		x.args = append(x.args, "--zone", fmt.Sprint("zone-", i%trialZones))
		if i < founders {
			x.args = append(x.args, "--bootstrap-expect", fmt.Sprint(founders))
		}
	}
	t.start(t.all()[:founders]...)
	t.start(t.all()[founders:]...)
	t.whole()
	t.createLogs(n)
	for i, log := range t.logs {
		t.move(log, i)
	}
	return t
}

// move makes node i the writer of a log.
func (t *trial) move(log *wpd.Log, i int) {
	t.await(t.nodes[i].name+" to take "+log.Name(), func() bool {
		err := t.ask(func(ctx context.Context, a *client.Admin) error {
			_, err := a.MoveLog(ctx, log.Name(), t.nodes[i].name)
			return err
		})
		return err == nil
	})
}

func (t *trial) createLogs(n int) {
	var err error
	t.client, err = wpd.Dial(t.t.Context(), strings.Join(t.addrs(t.all()...), ","))
	require.NoError(t.t, err)
	for i := range n {
		log, err := t.client.Create(t.t.Context(), fmt.Sprint("steady-", i), wpd.LogConfig{})
		require.NoError(t.t, err)
		t.logs = append(t.logs, log)
	}
}

// startLoad starts the appends, and waits until they are quick.
func (t *trial) startLoad() {
	for _, log := range t.logs {
		load, err := devcluster.StartSteady(t.t.Context(), log, trialRate/float64(len(t.logs)))
		require.NoError(t.t, err)
		t.steady = append(t.steady, load)
		t.loads = append(t.loads, load)
	}
	t.untilQuick(time.Now())
}

// finish checks that the logs have all that was acknowledged, and ends the nodes.
func (t *trial) finish() {
	var stopping errgroup.Group
	for i, load := range t.steady {
		stopping.Go(func() error {
			if err := load.Stop(); err != nil {
				return err
			}
			return load.Verify(t.t.Context(), t.logs[i])
		})
	}
	require.NoError(t.t, stopping.Wait())
	require.NoError(t.t, t.client.Close())
	t.endAll()
}

// untilQuick waits until no append has been slow for quickFor. It returns the longest append since
// its last call, and how long after since the last slow one ended.
func (t *trial) untilQuick(since time.Time) (longest, slowFor time.Duration) {
	t.t.Helper()
	for {
		served := t.servedAfter(since.Add(slowFor + quickFor))
		var worst time.Duration
		for _, load := range t.loads {
			worst = max(worst, load.Worst())
		}
		longest = max(longest, worst)
		switch {
		case worst >= slowAppend:
			slowFor = time.Since(since)
		case served:
			return longest, slowFor
		}
		if time.Since(since) > waitMax {
			t.t.Fatalf("appends are still slow after %v; the nodes say:\n%s", waitMax, t.said())
		}
	}
}

// servedAfter reports whether each load has finished a call that began after a moment. It waits
// briefly for that.
func (t *trial) servedAfter(moment time.Time) bool {
	ctx, cancel := context.WithTimeout(t.t.Context(), 20*time.Millisecond)
	defer cancel()
	for _, load := range t.loads {
		if _, err := load.After(ctx, moment); err != nil {
			require.ErrorIs(t.t, err, ctx.Err())
			return false
		}
	}
	return true
}

// visitor does what a short-lived program does, over and over: it creates a log, and appends an
// entry to another with a new Writer. Both change the metadata, which steady appends do not.
type visitor struct {
	mu     sync.Mutex
	newest time.Time     // when the last visit that succeeded began
	worst  time.Duration // of a call, since the last Worst
}

// startVisitor starts a visitor of a log that node i writes at first.
func (t *trial) startVisitor(i int) (stop func()) {
	ctx, cancel := context.WithCancel(t.t.Context())
	log, err := t.client.Create(ctx, "visited", wpd.LogConfig{})
	require.NoError(t.t, err)
	t.move(log, i)
	v := new(visitor)
	t.loads = append(t.loads, v)
	var visiting sync.WaitGroup
	visiting.Go(func() {
		for n := 0; retry.Sleep(ctx, 200*time.Millisecond) == nil; n++ {
			began := time.Now()
			_, err := t.client.Create(ctx, fmt.Sprint("created-", n), wpd.LogConfig{})
			v.note(began, errors.Join(err, appendOnce(ctx, log)))
		}
	})
	return func() {
		cancel()
		visiting.Wait()
	}
}

func appendOnce(ctx context.Context, log *wpd.Log) error {
	w, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	_, err = w.Append(ctx, []byte("visit"))
	return errors.Join(err, w.Close())
}

// note records a visit. One that failed counts as slow.
func (v *visitor) note(began time.Time, err error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.worst = max(v.worst, time.Since(began))
	if err != nil {
		v.worst = max(v.worst, slowAppend)
		return
	}
	v.newest = began
}

func (v *visitor) After(ctx context.Context, moment time.Time) (time.Time, error) {
	for {
		v.mu.Lock()
		newest := v.newest
		v.mu.Unlock()
		if newest.After(moment) {
			return time.Now(), nil
		}
		if err := retry.Sleep(ctx, 10*time.Millisecond); err != nil {
			return time.Time{}, err
		}
	}
}

func (v *visitor) Worst() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	worst := v.worst
	v.worst = 0
	return worst
}

// rounds has the figures of each round of a benchmark, by unit.
type rounds map[string][]float64

func (r rounds) add(unit string, value float64) { r[unit] = append(r[unit], value) }

// report gives the median of each figure as the benchmark's result, and logs all rounds.
func (r rounds) report(b *testing.B) {
	b.ReportMetric(0, "ns/op") // hides it
	for _, unit := range slices.Sorted(maps.Keys(r)) {
		b.Logf("%s: %.2f", unit, r[unit])
		sorted := slices.Sorted(slices.Values(r[unit]))
		b.ReportMetric((sorted[(len(sorted)-1)/2]+sorted[len(sorted)/2])/2, unit)
	}
}
