package chains_test

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/journal"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
	"github.com/wpd-io/wpd/wal/tasks"
)

var (
	clusterID   = fragment.ClusterID{1}
	errNoLeader = errors.New("no leader")
	errReplaced = fmt.Errorf("the cluster goes on without this node: %w", fs.ErrExist)
)

// world is a cluster without Raft: its nodes share one state machine and one bucket in memory.
type world struct {
	t        *testing.T
	mem      *blobtest.Mem
	journals map[string]*journal.Store       // by identity; fixed before the first node starts
	written  map[fragment.LogID]fragment.LSN // the number of each log's entries
	down     sync.Map                        // the identities of the nodes that count as dead
	applied  atomic.Uint64
	verdicts map[string]health.Verdict // fixed before the first node starts
	headroom func() int64              // of the bucket; fixed likewise
	hung     sync.Map                  // by identity, a channel that is closed when the journal disk answers again

	mu      sync.Mutex
	state   *fsm.State
	changed chan struct{}
}

// inWorld runs a test on fake time.
func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{t: t, mem: blobtest.NewMem(), written: make(map[fragment.LogID]fragment.LSN), state: fsm.New(), changed: make(chan struct{})}
		w.must(fsm.NewInitCluster(clusterID, fsm.FeatureLevel))
		test(t, w)
	})
}

func (w *world) apply(c *fsmpb.Command) (fsm.Result, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r, err := w.state.Apply(w.applied.Add(1), c)
	if broken := errors.Join(err, w.state.Check()); broken != nil {
		w.t.Error(broken)
	}
	close(w.changed)
	w.changed = make(chan struct{})
	return r, r.Err
}

func (w *world) must(c *fsmpb.Command) fsm.Result {
	w.t.Helper()
	r, err := w.apply(c)
	require.NoError(w.t, err)
	return r
}

func (w *world) View(f func(*fsm.State)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(w.state)
}

func (w *world) Changed() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changed
}

func (w *world) Applied() uint64 { return w.applied.Load() }

func (w *world) chain(e fragment.Epoch) (c *fsm.Chain) {
	w.View(func(s *fsm.State) { c, _ = s.Chain(e) })
	return c
}

func (w *world) log(id fragment.LogID) (l *fsm.Log) {
	w.View(func(s *fsm.State) { l, _ = s.Log(id) })
	return l
}

func (w *world) create(name string, c fsm.LogConfig) fragment.LogID {
	c.EntryBytesMax = fsm.EntryBytesMaxDefault
	return w.must(fsm.NewCreateLog(name, c, 1)).Log.ID
}

// await waits on fake time until a condition holds.
func (w *world) await(what string, holds func() bool) {
	w.t.Helper()
	for began := time.Now(); !holds(); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > 5*time.Minute {
			w.t.Fatal("waited in vain until " + what)
		}
	}
}

func (w *world) awaitSealed(e fragment.Epoch) {
	w.t.Helper()
	w.await("the chain is sealed", func() bool { return w.chain(e).State == fsm.ChainSealed })
}

// source is one node's metadata.Source.
type source struct {
	*world
	self   metadata.Identity
	cutOff atomic.Bool // its proposals fail
	// replaced says that the cluster was recovered without this node.
	replaced atomic.Bool
	// intercept, unless nil, decides the fate of each proposal. It is fixed before Open.
	intercept func(*fsmpb.Command) (fsm.Result, error)

	leaseMu      sync.Mutex
	lapsed       bool
	leaseChanged chan struct{}
}

func (s *source) Propose(ctx context.Context, c *fsmpb.Command) (fsm.Result, error) {
	if err := s.Confirm(ctx); err != nil {
		return fsm.Result{}, err
	}
	if s.intercept != nil {
		return s.intercept(c)
	}
	return s.apply(c)
}

func (s *source) Confirm(ctx context.Context) error {
	if s.cutOff.Load() {
		return errNoLeader
	}
	return ctx.Err()
}

func (*source) LogLimit() logbudget.NodeLimit { return logbudget.NodeLimit{} }

func (s *source) Grant(ctx context.Context, g fsm.Grant) (fragment.Epoch, error) {
	r, err := s.Propose(ctx, fsm.NewGrantChain(s.self.Node, s.self.Boot, g))
	return r.Epoch, err
}

func (s *source) LeaseHeld(fragment.Epoch) bool {
	s.leaseMu.Lock()
	defer s.leaseMu.Unlock()
	return !s.lapsed
}

func (s *source) LeaseChanged(fragment.Epoch) <-chan struct{} {
	s.leaseMu.Lock()
	defer s.leaseMu.Unlock()
	return s.leaseChanged
}

func (s *source) setLease(held bool) {
	s.leaseMu.Lock()
	defer s.leaseMu.Unlock()
	s.lapsed = !held
	close(s.leaseChanged)
	s.leaseChanged = make(chan struct{})
}

func (s *source) CheckIncarnation(context.Context) error {
	if s.replaced.Load() {
		return errReplaced
	}
	return nil
}

func (s *source) Renews(identity string) bool {
	_, down := s.down.Load(identity)
	return !down
}

func (*source) FreezeApplied() (*fsm.Frozen, error) { return nil, errors.ErrUnsupported }

func (*source) Ages(string) (time.Duration, bool) { return 0, true }
func (*source) MayAttach() error                  { return nil }

func (*source) CheckRaftIndex(context.Context, string, fragment.Nonce, uint64, uint64) error {
	return nil
}

// node is one boot of a node.
type node struct {
	*chains.Set
	w      *world
	meta   *source
	faults *blobtest.Faults // between this node and the bucket
	tasks  *tasks.Group
	sealed chan *chains.Chain // gets the calls of Config.Sealed
}

// boot registers the next boot of a node, and returns it before Open.
func (w *world) boot(name string) *node {
	self := metadata.Identity{Cluster: clusterID, Incarnation: 1, Node: name, Boot: 1}
	w.View(func(s *fsm.State) {
		if earlier, ok := s.Node(name); ok {
			self.Boot = earlier.Boot + 1
		}
	})
	self.Nonce = fragment.Nonce{byte(w.Applied())}
	w.must(fsm.NewRegisterBoot(fsm.Node{Identity: name, Name: name, Boot: self.Boot, Nonce: self.Nonce, GRPC: name + ":1", Feature: fsm.FeatureLevel}))

	n := &node{
		w: w, meta: &source{world: w, self: self, leaseChanged: make(chan struct{})},
		faults: blobtest.NewFaults(w.mem), tasks: tasks.New(), sealed: make(chan *chains.Chain, 100),
	}
	logger := slog.New(slog.DiscardHandler)
	config := chains.Config{
		Options: segment.Options{CutAge: time.Minute, Durable: func(*fragment.Frozen) {}, Applied: w.Applied, Logger: logger},
		Window:  4, UploadInterval: time.Second, ChainsMax: 2, Sealed: func(c *chains.Chain) { n.sealed <- c },
	}
	if store := w.journals[name]; store != nil {
		config.Journals = &journal.Cluster{
			Store: store, Copies: 3, Headroom: w.headroom,
			Member:   func(identity string) journal.Member { return w.journals[identity] },
			Running:  func(identity string) (string, bool) { return identity + ":1", n.meta.Renews(identity) },
			Verdicts: func() map[string]health.Verdict { return w.verdicts },
		}
	}
	store := blobstore.New(n.faults, blobstore.Options{HedgePercent: -1})
	n.Set = chains.New(&metadata.Client{Source: n.meta, Self: self, Store: store, Tasks: n.tasks, Logger: logger}, config)
	w.t.Cleanup(n.crash)
	return n
}

// start boots a node and opens it, as wal.Open does.
func (w *world) start(name string) *node {
	w.t.Helper()
	n := w.boot(name)
	require.NoError(w.t, n.Open(w.t.Context()))
	n.tasks.Go(n.Watch)
	return n
}

// close shuts the node down within a minute.
func (n *node) close() error {
	defer n.tasks.Stop()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	return n.Stop()(ctx)
}

// crash ends the node without a further write to the metadata or the bucket.
func (n *node) crash() {
	n.meta.cutOff.Store(true)
	n.faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
	end := n.Stop()
	n.tasks.Stop()
	if end != nil {
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = end(ctx) // it fails, and only stops the writers
	}
}

// chainFor returns the chain that a log belongs on.
func (n *node) chainFor(id fragment.LogID) (*chains.Chain, error) {
	ctx, cancel := context.WithTimeout(n.w.t.Context(), time.Minute)
	defer cancel()
	return n.For(ctx, n.SlotFor(n.w.log(id)))
}

// writer appends to one log on one chain.
type writer struct {
	*chains.Chain
	w          *world
	log        fragment.LogID
	attachment fragment.Attachment
}

// newLog creates a log and attaches it to its chain. The attach record gets a fragment of its own.
func (n *node) newLog(name string, config fsm.LogConfig) *writer {
	t := n.w.t
	t.Helper()
	id := n.w.create(name, config)
	c, err := n.chainFor(id)
	require.NoError(t, err)
	a := n.w.must(fsm.NewAttach(id, c.Epoch, 1, 0, false)).Attachment
	_, err = c.Writer.Note(&fragment.Attached{Log: id, Attachment: a, Name: name, First: 1, Trim: 1}, fragment.LogState{Log: id, Attachment: a, End: 1})
	require.NoError(t, err)
	require.NoError(t, c.Writer.Flush(t.Context()))
	c.Logs.Add(1)
	return &writer{Chain: c, w: n.w, log: id, attachment: a}
}

// outcome receives the answer to an append.
type outcome chan error

func (o outcome) Settled(err error) { o <- err }

// await returns the answer.
func (o outcome) await() error {
	select {
	case err := <-o:
		return err
	case <-time.After(5 * time.Minute):
		return errors.New("the append is not answered")
	}
}

// send appends one entry, and does not wait for the answer.
func (x *writer) send() outcome {
	t := x.w.t
	t.Helper()
	x.w.written[x.log]++
	lsn := x.w.written[x.log]
	var b fragment.BatchBuilder
	require.NoError(t, b.Add(nil, []byte("entry")))
	batch := b.Finish(fragment.BatchMeta{Producer: 1, ProducerEpoch: 1, FirstSeq: uint64(lsn), LowestSeq: uint64(lsn)})
	batch.Stamp(fragment.Stamp{Log: x.log, Attachment: x.attachment, Epoch: x.Epoch, From: lsn, Time: fragment.Micros(time.Now().UnixMicro())})
	require.True(t, x.Writer.TryReserve(batch.Len()))
	answer := make(outcome, 1)
	_, err := x.Writer.Append(segment.Write{State: fragment.LogState{Log: x.log, Attachment: batch.Attachment()}, Batches: []fragment.Batch{batch}, Done: answer})
	require.NoError(t, err)
	return answer
}

// append appends entries, and waits for each one's acknowledgement.
func (x *writer) append(entries int) {
	x.w.t.Helper()
	for range entries {
		require.NoError(x.w.t, x.send().await())
	}
}

// entries returns how many entries of a writer's log this node can read on the writer's chain.
func (n *node) entries(x *writer) (count int) {
	t := n.w.t
	t.Helper()
	v, err := n.View(x.Epoch)
	require.NoError(t, err)
	r := segment.NewReader(blobstore.New(n.w.mem, blobstore.Options{}), segment.NewCache(1<<20), nil)
	defer r.Close()
	stay := segment.Stay{Log: x.log, Attachment: x.attachment, First: 1}
	for lsn := fragment.LSN(1); ; {
		rows, err := r.Rows(t.Context(), v.View, stay, lsn, 1)
		require.NoError(t, err)
		if len(rows) == 0 {
			return count
		}
		if !rows[0].Lost {
			slice, err := r.Slice(t.Context(), x.Epoch, stay, rows[0])
			require.NoError(t, err)
			count += len(slice.Batches)
		}
		lsn = rows[0].End()
	}
}

// awaitNewSharedChain waits until the node has replaced its shared chain.
func (n *node) awaitNewSharedChain(old *chains.Chain) *chains.Chain {
	n.w.t.Helper()
	n.w.await("the shared chain is replaced", func() bool { return n.Shared() != nil && n.Shared() != old })
	return n.Shared()
}
