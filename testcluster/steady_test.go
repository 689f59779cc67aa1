package testcluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// steadySetup describes a steady cluster. The zero value has four nodes with two bucket logs each.
type steadySetup struct {
	nodes    int           // beyond five, they join a cluster of three
	journals bool          // the second log of each node is a journal log
	pause    time.Duration // between an acknowledgement and the next append to that log; default 100 ms
	seed     uint64
	config   func(int, *node.Config)
}

// steady is a cluster with the default settings on the model of S3. Node 0 leads it at first.
// Each log has one producer, which times its appends.
type steady struct {
	*testing.T
	*Cluster
	ledger *Ledger
	meters meters
	cloud  *cloudmodel.Store
	logs   []string

	stop       context.CancelFunc // ends the producers
	background sync.WaitGroup

	mu      sync.Mutex // guards what follows
	appends []timedAppend
	hung    map[int]chan struct{} // by node; closed when its disk works again
}

type timedAppend struct {
	sent, acked time.Time
}

func (a timedAppend) took() time.Duration { return a.acked.Sub(a.sent) }

// inSteady runs a script under load, in a bubble.
func inSteady(t *testing.T, setup steadySetup, script func(x *steady)) {
	t.Helper()
	if setup.nodes == 0 {
		setup.nodes = 4
	}
	if setup.pause == 0 {
		setup.pause = 100 * time.Millisecond
	}
	setup.seed += *seedFlag
	bubble.Test(t, func(t *testing.T) {
		x := &steady{T: t, ledger: NewLedger(setup.seed, nil), meters: newMeters(setup.nodes + 1), hung: make(map[int]chan struct{})}
		x.startCluster(setup)
		ctx, cancel := context.WithCancel(t.Context())
		x.stop = cancel
		defer func() {
			x.stop()
			x.Net.Heal() // unblocks the goroutines that wait on a fault
			for _, i := range x.All() {
				x.Net.Resume(x.Node(i).Name)
				x.mendDisk(i)
			}
			x.background.Wait()
		}()
		for k, w := range x.createLogs(setup) {
			rnd := rand.New(rand.NewPCG(setup.seed, uint64(k)))
			x.background.Go(func() { x.produce(ctx, w, x.logs[k], setup.pause, rnd) })
		}
		time.Sleep(leaseTTL) // the leader has heard of all nodes, and there are appends to compare with
		script(x)
	})
}

func (x *steady) startCluster(setup steadySetup) {
	onS3 := func(raw blobstore.Raw) blobstore.Raw {
		x.cloud = cloudmodel.New(raw, cloudmodel.S3(), setup.seed)
		return x.cloud
	}
	configure := func(i int, c *node.Config) {
		x.meters.config(i, c)
		c.Store = blobstore.New(c.Store.Raw(), blobstore.Options{Logger: c.Logger}) // the default timeouts and hedging
		write := c.Write
		c.Write = func(f func() error) error {
			x.awaitDisk(i)
			return write(f)
		}
		if setup.config != nil {
			setup.config(i, c)
		}
	}
	founders := setup.nodes
	if founders > 5 {
		founders = 3
	}
	near := Link{Delay: 200 * time.Microsecond, Jitter: 300 * time.Microsecond}
	x.Cluster = New(x.T, founders, WithSeed(setup.seed), WithLinks(near, near), WithStoreWrapper(onS3), WithConfig(configure))
	for range setup.nodes - founders {
		x.add(0)
	}
	x.Start(x.All()[founders:]...)
	x.AwaitReady()
	x.lead(0)
}

// createLogs gives each node two logs, and returns their writers.
func (x *steady) createLogs(setup steadySetup) []*wpd.Writer {
	client := x.Client()
	x.logs = make([]string, 2*setup.nodes)
	writers := make([]*wpd.Writer, len(x.logs))
	x.each(x.All(), "give logs to", func(n *Node) error {
		for k := 2 * n.index; k < 2*n.index+2; k++ {
			var config wpd.LogConfig
			if setup.journals && k%2 == 1 {
				config = journalLog
			}
			x.logs[k] = fmt.Sprintf("%s-%d", n.Name, k%2)
			log, err := client.Create(x.Context(), x.logs[k], config)
			if err != nil {
				return err
			}
			if _, err := x.Node(0).Node().MoveLog(x.Context(), x.logs[k], n.Name); err != nil {
				return err
			}
			if writers[k], err = log.Writer(x.Context()); err != nil {
				return err
			}
		}
		return nil
	})
	return writers
}

// produce appends one entry at a time until ctx ends. No append may fail.
func (x *steady) produce(ctx context.Context, w *wpd.Writer, log string, pause time.Duration, rnd *rand.Rand) {
	defer w.Close() //nolint:errcheck // every outcome was noted
	for seq := uint64(1); retry.Sleep(ctx, pause) == nil; seq++ {
		a := x.ledger.Intend(Append{Nonce: rnd.Uint64(), Log: log, Producer: "steady", Seq: seq, Count: 1, Bytes: 100})
		sent := time.Now()
		limited, cancel := context.WithTimeout(x.Context(), patience)
		lsn, err := w.Append(limited, a.Entry(x.ledger.Run, 0).Data())
		cancel()
		x.ledger.Settle(a.Nonce, lsn, err)
		if err != nil {
			x.Errorf("append to %s: %v", log, err)
			return
		}
		x.mu.Lock()
		x.appends = append(x.appends, timedAppend{sent, time.Now()})
		x.mu.Unlock()
	}
}

// since waits until every log has acknowledged an entry more, and returns the appends that ended after a time.
func (x *steady) since(began time.Time) []timedAppend {
	x.Helper()
	before := x.ackedByLog()
	x.Await("an append to every log", func() bool {
		now := x.ackedByLog()
		return !slices.ContainsFunc(x.logs, func(log string) bool { return now[log] == before[log] })
	})
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(x.appends), func(a timedAppend) bool { return a.acked.Before(began) })
}

func (x *steady) ackedByLog() map[string]int {
	acked := make(map[string]int)
	x.ledger.mu.Lock()
	defer x.ledger.mu.Unlock()
	for _, a := range x.ledger.order {
		if a.Outcome == Acknowledged {
			acked[a.Log]++
		}
	}
	return acked
}

// longestPause returns the time of the slowest append since a time, including those that still wait.
func (x *steady) longestPause(began time.Time) (longest time.Duration) {
	x.Helper()
	for _, a := range x.since(began) {
		longest = max(longest, a.took())
	}
	return longest
}

// slowAppend lies between a handover on the model of S3 and the 2 s that the faults of these tests cost.
const slowAppend = 1500 * time.Millisecond

// slowUntil returns how long after a time the last slow append ended, or 0 if none was slow.
func (x *steady) slowUntil(began time.Time) (until time.Duration) {
	x.Helper()
	for _, a := range x.since(began) {
		if a.took() > slowAppend {
			until = max(until, a.acked.Sub(began))
		}
	}
	return until
}

// hangDisk makes all writes of a node to Raft's log and to journals wait until mendDisk.
func (x *steady) hangDisk(i int) {
	x.note("hang the disk of %s", x.Node(i).Name)
	x.mu.Lock()
	defer x.mu.Unlock()
	x.hung[i] = make(chan struct{})
}

func (x *steady) mendDisk(i int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if mended := x.hung[i]; mended != nil {
		close(mended)
		delete(x.hung, i)
	}
}

const hungWrite = "hung-write"

func (x *steady) awaitDisk(i int) {
	x.mu.Lock()
	mended := x.hung[i]
	x.mu.Unlock()
	if mended != nil {
		x.ledger.Fault(hungWrite, 1)
		<-mended
	}
}

// writers returns the name of each log's writer, as node at knows it. A log without a writer is left out.
func (x *steady) writers(at int) map[string]string {
	writers := make(map[string]string)
	node.MemberOf(x.Node(at).Node()).View(func(s *fsm.State) {
		for _, name := range x.logs {
			log, _ := s.LogByName(name)
			if chain, ok := s.Owner(log.ID); ok {
				writer, _ := s.Node(chain.Node)
				writers[name] = writer.Name
			}
		}
	})
	return writers
}

// logsOf counts the logs that node i writes, as node at knows it.
func (x *steady) logsOf(i, at int) (n int) {
	for _, name := range x.writers(at) {
		if name == x.Node(i).Name {
			n++
		}
	}
	return n
}

// verdicts returns the verdicts that node at knows, by the sick node's name.
func (x *steady) verdicts(at int) map[string]health.Verdict {
	up := x.Node(at).Node()
	byIdentity := cluster.Verdicts(node.MemberOf(up))
	byName := make(map[string]health.Verdict)
	node.MemberOf(up).View(func(s *fsm.State) {
		for identity, verdict := range byIdentity {
			n, _ := s.Node(identity)
			byName[n.Name] = verdict
		}
	})
	return byName
}

// total adds a counter up over the nodes that run.
func (x *steady) total(name string) (n int) {
	for _, i := range x.Up() {
		n += int(x.meters.sum(x.T, i, name))
	}
	return n
}

// throughout calls check ten times a second, for a time.
func throughout(span time.Duration, check func()) {
	for end := time.Now().Add(span); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		check()
	}
}

// audit ends the load and the faults, and checks the ledger.
func (x *steady) audit() {
	x.Helper()
	x.stop()
	x.background.Wait()
	_, err := x.Audit(x.Context(), x.ledger, Expect{AcknowledgedMin: len(x.logs)})
	require.NoError(x, err)
}

// checkLedger ends the load, and checks the ledger through the client alone. Unlike audit it needs no
// fault, and its cost does not grow with the square of the nodes.
func (x *steady) checkLedger() {
	x.Helper()
	x.stop()
	x.background.Wait()
	all, err := readLogs(x.Context(), x.Client(), x.logs, x.ledger)
	require.NoError(x, err)
	require.NoError(x, Check(x.ledger, all, Expect{AcknowledgedMin: len(x.logs)}).Err())
}
