package chaos

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/logservice"
)

var seedFlag = flag.Uint64("seed", rand.Uint64(), "what all that is drawn starts from; by default a new one each time")

const (
	// enoughEntries is how many entries are acknowledged around a fault at least.
	enoughEntries = 10_000
	// someEntries are acknowledged between two events, so that neither is idle.
	someEntries = 500
	// loadPause keeps a load from being more than can be read back soon.
	loadPause = 3 * time.Millisecond
)

// scenario is one subtest: a load on logs of its own, faults of the cluster meanwhile, and
// an audit of all that was promised.
type scenario struct {
	*testing.T
	*cluster
	name    string
	ledgers map[string]*testcluster.Ledger // by log
	faults  map[string]int                 // that took effect
	client  *wpd.Client                    // of all nodes
	clients []*wpd.Client                  // it, and others

	ctx   context.Context // ends the loads
	loads sync.WaitGroup
	lives int
	mu    sync.Mutex // guards errs
	errs  []error    // of the loads
}

// runScenario runs a script under load. So many faults of each name must take
// effect. In the end all nodes run that are to, and everything is read back.
func (cl *cluster) runScenario(t *testing.T, name string, faults map[string]int, script func(sc *scenario)) {
	if t.Failed() {
		return // what is left of the cluster proves nothing
	}
	t.Run(name, func(t *testing.T) {
		before := cl.t
		cl.t = t
		defer func() { cl.t = before }()
		ctx, cancel := context.WithCancel(t.Context())
		sc := &scenario{
			T: t, cluster: cl, name: strings.ReplaceAll(name, " ", "-"), ctx: ctx,
			ledgers: make(map[string]*testcluster.Ledger), faults: make(map[string]int),
		}
		defer func() {
			cancel()
			if t.Failed() {
				t.Logf("the nodes say:\n%s", cl.said())
			}
			for _, c := range sc.clients {
				_ = c.Close() // ends the calls that still wait for a node
			}
			sc.loads.Wait()
		}()
		sc.client = sc.dial(cl.up()...)
		for _, log := range []string{"a", "b", "c"} {
			sc.load(sc.log(log), testcluster.Load{Anonymous: 1, Named: 1, Conditional: log == "a", Follow: true}, sc.client)
		}
		for log := range sc.ledgers {
			sc.ackedTo(log, someEntries)
		}
		script(sc)
		sc.acked(max(someEntries, sc.enough-sc.count()))
		cancel()
		sc.loads.Wait()
		sc.areWell()
		require.Equal(t, faults, sc.faults)
		sc.audit()
	})
}

// dial makes a client of some nodes, which lasts as long as the scenario.
func (sc *scenario) dial(which ...int) *wpd.Client {
	sc.Helper()
	c, err := wpd.Dial(sc.ctx, strings.Join(sc.addrs(which...), ","), sc.secure.options()...)
	require.NoError(sc, err)
	sc.clients = append(sc.clients, c)
	return c
}

// log is the name of a log of this scenario.
func (sc *scenario) log(name string) string { return sc.name + "/" + name }

// load starts a load on one log, which ends with the script's.
func (sc *scenario) load(log string, l testcluster.Load, client *wpd.Client) {
	if sc.ledgers[log] == nil {
		sc.ledgers[log] = testcluster.NewLedger(*seedFlag, nil)
	}
	sc.lives++
	l.Ledger, l.Logs, l.Life, l.Seed, l.Pause = sc.ledgers[log], []string{log}, sc.lives, *seedFlag, loadPause
	sc.loads.Go(func() {
		if err := l.Run(sc.ctx, client); err != nil {
			sc.failed(err)
		}
	})
}

// failed notes an error of a load.
func (sc *scenario) failed(err error) {
	sc.mu.Lock()
	defer sc.mu.Unlock()
	sc.errs = append(sc.errs, err)
}

// drip returns a function that appends an entry to a log, and does not wait for
// what becomes of it.
func (sc *scenario) drip(log string) (drop func()) {
	sc.Helper()
	l := sc.ledgers[log]
	handle, err := sc.client.Log(sc.ctx, log)
	require.NoError(sc, err)
	writer, err := handle.Writer(sc.ctx)
	require.NoError(sc, err)
	sc.lives++
	producer, seq := fmt.Sprintf("drip-%d", sc.lives), uint64(0)
	return func() {
		seq++
		a := l.Intend(testcluster.Append{Nonce: uint64(sc.lives)<<32 | seq, Log: log, Producer: producer, Seq: seq, Count: 1})
		pending := writer.AppendAsync(sc.ctx, a.Entries(l.Run)[0])
		sc.loads.Go(func() {
			lsn, err := pending.Wait(context.WithoutCancel(sc.ctx))
			l.Settle(a.Nonce, lsn, err)
		})
	}
}

// areWell fails the test if a load has ended with an error.
func (sc *scenario) areWell() {
	sc.Helper()
	sc.mu.Lock()
	defer sc.mu.Unlock()
	require.NoError(sc, errors.Join(sc.errs...))
}

// count counts what was acknowledged.
func (sc *scenario) count() (n int) {
	for _, l := range sc.ledgers {
		n += l.Entries(testcluster.Acknowledged)
	}
	return n
}

// acked waits until so many more entries are acknowledged, ackedTo until so many
// of one log are.
func (sc *scenario) acked(more int) {
	sc.Helper()
	// In steps, so that a stall fails the test and a busy machine does not.
	for want := sc.count() + more; sc.count() < want; {
		step := min(want, sc.count()+someEntries)
		sc.await(fmt.Sprintf("acknowledgement %d of %d", step, want), func() bool {
			sc.areWell()
			return sc.count() >= step
		})
	}
}

func (sc *scenario) ackedTo(log string, more int) {
	sc.Helper()
	l := sc.ledgers[log]
	want := l.Entries(testcluster.Acknowledged) + more
	sc.await(fmt.Sprintf("%d more acknowledgements of %s", more, log), func() bool {
		sc.areWell()
		return l.Entries(testcluster.Acknowledged) >= want
	})
}

// persist repeats a call, which must be safe to repeat, until the cluster answers it. Even before and after the faults,
// a node on a busy machine can fall silent for long enough to lose its lease and its clients.
func (sc *scenario) persist(what string, call func() error) {
	sc.Helper()
	var err error
	sc.await("an answer to the call to "+what, func() bool {
		err = call()
		again := errors.Is(err, wpd.ErrUnavailable) || errors.Is(err, wpd.ErrUncertain)
		if again {
			sc.Logf("%s: %v", what, err)
		}
		return !again
	})
	require.NoError(sc, err, what)
}

// create creates a log.
func (sc *scenario) create(name string, config wpd.LogConfig) (log *wpd.Log) {
	sc.Helper()
	sc.persist("create "+name, func() (err error) {
		log, err = sc.client.Create(sc.ctx, name, config)
		if errors.Is(err, wpd.ErrExists) { // by an earlier attempt
			log, err = sc.client.Log(sc.ctx, name)
		}
		return err
	})
	return log
}

// configure changes a log's settings.
func (sc *scenario) configure(log *wpd.Log, change func(*wpd.LogConfig)) {
	sc.Helper()
	sc.persist("configure "+log.Name(), func() error { return log.Configure(sc.ctx, change) })
}

// runGC starts a cycle of garbage collection.
func (sc *scenario) runGC() {
	sc.Helper()
	sc.persist("start a collection", func() error {
		_, err := sc.client.Service().RunGC(sc.ctx, logservice.EmptyingCycle)
		return err
	})
}

// writer is the node that writes a log.
func (sc *scenario) writer(log string) (i int) {
	sc.Helper()
	sc.await("a writer of "+log, func() bool {
		i = sc.tryWriter(log)
		return i >= 0
	})
	return i
}

// tryWriter returns the node that writes a log, or -1 if no running node does or the lookup fails.
func (sc *scenario) tryWriter(log string) int {
	ctx, cancel := context.WithTimeout(sc.Context(), leaseTTL)
	defer cancel()
	l, err := sc.client.Log(ctx, log)
	if err != nil {
		return -1
	}
	info, err := l.Info(ctx)
	if err != nil {
		return -1
	}
	return sc.index(info.Writer)
}

// awaitOther waits for the take-over of a log.
func (sc *scenario) awaitOther(log string, than int) {
	sc.Helper()
	sc.await("another writer of "+log, func() bool {
		i := sc.tryWriter(log)
		return i >= 0 && i != than
	})
}

// fault notes that one took effect.
func (sc *scenario) fault(name string, times int) { sc.faults[name] += times }

// audit judges what was promised. Everything is read back through every node,
// through a new one with an empty disk, and from the bucket alone by two decoders, and
// each time held against what was tried and what was told.
func (sc *scenario) audit() {
	sc.Helper()
	sc.whole()
	fresh := sc.add()
	sc.start(fresh)
	sc.whole()
	for _, i := range sc.up() {
		sc.through(i)
	}
	require.NoError(sc, testcluster.AwaitUploads(sc.Context(), sc.client, slices.Collect(maps.Keys(sc.ledgers))))
	sc.stop(fresh)
	sc.remove(fresh)
	sc.nodes = slices.Delete(sc.nodes, fresh, fresh+1)
	sc.whole()

	code, stdout, stderr := clitest.Run("verify", "--bucket", sc.bucket)
	require.Zero(sc, code, "%s\n%s", stdout, stderr)
	require.Contains(sc, stdout, "whole")
	bucket, err := drivers.Open(sc.Context(), sc.bucket, blobstore.Options{})
	require.NoError(sc, err)
	defer bucket.Close() //nolint:errcheck // it was only read
	total := sc.alone("the bucket", bucket, testcluster.ReadBucket)
	require.GreaterOrEqual(sc, total, sc.enough)
	sc.alone("the bucket, by the second decoder", bucket, testcluster.ReadSecond)
	sc.Logf("%d entries acknowledged; %v", total, sc.faults)
}

// alone reads everything from the bucket, without a node, and returns how many entries
// were acknowledged.
func (sc *scenario) alone(through string, bucket *blobstore.Bucket,
	read func(context.Context, segment.Store, []string, *testcluster.Ledger) ([]testcluster.Contents, error),
) (total int) {
	sc.Helper()
	// What was seen is in the ledgers already, and checked against them.
	ledger := testcluster.NewLedger(0, nil)
	ledger.Keys = sc.keys()
	all, err := read(sc.Context(), bucket, slices.Collect(maps.Keys(sc.ledgers)), ledger)
	require.NoError(sc, err)
	for _, c := range all {
		total += sc.check(through, c.Log, c)
	}
	return total
}

// through reads everything through one node.
func (sc *scenario) through(i int) {
	sc.Helper()
	x := sc.nodes[i]
	before := sc.metric(i, "wpd_rpc_sent_bytes_total")
	client, err := wpd.Dial(sc.Context(), x.grpc, sc.secure.options()...) // which keeps to it as long as it answers
	require.NoError(sc, err)
	defer client.Close() //nolint:errcheck // it was only read
	entries := 0
	for name, l := range sc.ledgers {
		log, err := client.Log(sc.Context(), name)
		require.NoError(sc, err, "through %s", x.name)
		c, err := testcluster.ReadBack(sc.Context(), log, name, l)
		require.NoError(sc, err, "through %s", x.name)
		sc.check(x.name, name, c)
		entries += len(c.Entries)
	}
	sent := sc.metric(i, "wpd_rpc_sent_bytes_total") - before
	require.Greater(sc, sent, float64(20*entries), "%d entries were not read through %s", entries, x.name)
}

// check holds one log as it was read back against its ledger, and returns how
// many entries of it were acknowledged.
func (sc *scenario) check(through, log string, c testcluster.Contents) int {
	sc.Helper()
	r := testcluster.Check(sc.ledgers[log], []testcluster.Contents{c}, testcluster.Expect{AcknowledgedMin: 1})
	require.NoError(sc, r.Err(), "%s through %s", log, through)
	ordered := slices.IsSortedFunc(c.Entries, func(a, b wpd.Entry) int { return a.Time.Compare(b.Time) })
	require.True(sc, ordered, "%s through %s: append times decrease", log, through)
	return r.Acknowledged
}
