package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/kafkaload"
	"github.com/wpd-io/wpd/wal"
)

// Result is what a run came to.
type Result struct {
	Nodes    int
	Time     time.Duration  // of the cluster
	Faults   map[string]int // that took effect, by kind
	Vain     map[string]int // those that met nothing, by kind
	Acked    int            // entries, without Kafka's
	Merges   int            // of cuts
	Installs int            // of snapshots, at nodes that were behind
	Events   string         // what went wrong, in order
	Space    map[string]int // what retention, compaction, collection and journals did, and what met them
}

// The keys of Result.Space, beside the names of the operators' actions.
const (
	compactions  = "compactions"
	packMerges   = "merges of packs"
	deletions    = "deleted objects"
	expired      = "expired entries"
	holdsReached = "holds that stopped retention"
	retired      = "retired chains"
	wholeReads   = "reads of a whole log"
	boundedReads = "tails under MaxLag at a node that refuses"
	verdicts     = "takeovers before the lease ended"
	switches     = "changes of durability"
	journaled    = "entries acknowledged from journals"
	fromJournals = "chains sealed from journals"
	fromMemory   = "chains sealed from their writer's memory"
	ruinsMet     = "damaged journals met"
)

// FaultCount is how many faults took effect, whichever.
func (r Result) FaultCount() (n int) {
	for _, times := range r.Faults {
		n += times
	}
	return n
}

// world is a cluster in a run.
type world struct {
	testcluster.TB
	*testcluster.Cluster
	seed    uint64
	ledger  *testcluster.Ledger
	start   time.Time
	keepers []*keeper
	result  *Result
	// stateless says that the nodes are hosts on which the instances of one stateless node run.
	stateless bool
	// brief says that the run has only a few clients, and one short storm.
	brief bool
	// losesObjects says that the store loses objects, so that reports of damage have a cause.
	losesObjects atomic.Bool

	caller     *caller
	kafka      *kafkaload.Running
	retention  *retention
	forks      *forks
	purges     purges
	consumer   *consumer
	queues     *jobQueues
	table      *table
	prefixes   *prefixClients
	relay      *relay
	copier     *copier
	bucket     *blobtest.Mem
	seals      *ChainWatch
	cloud      *cloudmodel.Store // nil unless the seed runs on the cloud profile
	zones      *zones            // nil unless the nodes have journal buckets
	ruined     sync.Map          // by epoch, the node's directory in which a fault has damaged the chain's journal
	hungDisks  sync.Map          // by node's number, a *hangingDisk
	storeLinks sync.Map          // by node's number, a *storeLink

	closing sync.WaitGroup // of writers

	mu      sync.Mutex // guards what follows
	events  strings.Builder
	nonces  *rand.Rand
	metrics []*prometheus.Registry // of each life of each node
}

func newWorld(t testcluster.TB, seed uint64, result *Result) *world {
	*result = Result{Faults: make(map[string]int), Vain: make(map[string]int), Space: make(map[string]int)}
	bucket := blobtest.NewMem()
	return &world{
		TB: t, seed: seed, ledger: testcluster.NewLedger(seed, nil), start: time.Now(), result: result, nonces: rand.New(rand.NewPCG(seed, 1<<63)),
		bucket: bucket, seals: WatchChains(bucket),
	}
}

func (w *world) startCluster(nodes int, configure func(int, *node.Config), more ...testcluster.Option) {
	w.result.Nodes = nodes
	options := []testcluster.Option{
		testcluster.WithSeed(w.seed), testcluster.WithConfig(configure), testcluster.WithStore(w.seals),
		testcluster.WithLinks(peers, store), testcluster.WithBackoff(backoff), testcluster.WithHedging(),
		testcluster.WithLogger(slog.New(alarms{w})), testcluster.WithEncryption(),
	}
	if w.zones != nil {
		options = append(options, testcluster.WithJournalStores(w.zones.stores))
	}
	w.Cluster = testcluster.New(w.TB, nodes, append(options, more...)...)
}

// run runs a cluster through everything that a seed has in store for it, and
// fails t if a promise was broken. It is to be called in a bubble.
func run(t testcluster.TB, seed uint64, result *Result) { newWorld(t, seed, result).runCluster() }

func (w *world) runCluster() {
	result := w.result
	rnd := rand.New(rand.NewPCG(w.seed, 0))
	nodes := []int{3, 3, 3, 3, 3, 3, 4, 5}[rnd.IntN(8)]
	w.startCluster(nodes, w.configure, append(w.cloudOptions(), testcluster.WithNodeStore(w.addLink))...)
	w.copier = newCopier(w, 3)
	defer func() {
		result.Acked, result.Events = w.ledger.Entries(testcluster.Acknowledged)-result.Space[kafkaload.Produced], w.told()
		result.Merges, result.Installs = w.count("wpd_segment_merges_total"), w.count("wpd_cluster_snapshots_received_total")
	}()
	for i := range nodes {
		w.keepers = append(w.keepers, newKeeper(w, i))
	}
	events := draw(rnd, nodes)
	if w.zones != nil {
		events = w.zones.addToStorms(events, nodes)
	}
	w.live(events)
	if w.Failed() {
		return // of what was broken already, the first is told
	}
	report, err := w.Audit(w.Context(), w.ledger, testcluster.Expect{AcknowledgedMin: ackedMin + result.Space[kafkaload.Produced]})
	if err != nil {
		w.Errorf("%v", err)
	}
	w.logf("audited: %d entries of %d logs", report.Entries, report.Logs)
	w.tally()
	result.Time = time.Since(w.start)
	w.copier.recoverAll(w.table.checkCopy, w.queues.checkCopy, w.checkTransactions, w.caller.deleteErased)
}

// tally checks that the run has compacted, deleted and used journals, and that no reader was told of a loss.
func (w *world) tally() {
	w.did(compactions, w.count("wpd_gc_compactions_total"))
	w.did(packMerges, w.count("wpd_gc_pack_merges_total"))
	w.did(verdicts, w.count("wpd_cluster_lease_crash_takeovers_total"))
	w.did(deletions, w.count("wpd_gc_deleted_objects_total"))
	node.MemberOf(w.keepers[0].node.Node()).View(func(s *fsm.State) {
		for c := range s.Chains() {
			if c.Retired {
				w.did(retired, 1)
			}
		}
	})
	if space := w.result.Space; space[compactions] < compactionsMin || space[deletions] < deletionsMin {
		w.Errorf("too little was compacted or deleted: %v", space)
	}
	w.tallyCloud()
	w.tallyJournals()
	if n := w.count("wpd_wal_lost_ranges_total"); n > 0 {
		w.Errorf("readers were told of %d lost ranges", n)
	}
}

func (w *world) tallyJournals() {
	journals, memory := w.seals.Chains()
	w.did(fromJournals, journals)
	w.did(fromMemory, memory)
	w.did(journaled, w.ledger.Journaled())
	if n := w.ledger.Journaled(); n < journaledMin {
		w.Errorf("only %d entries were acknowledged from journals", n)
	}
}

// did adds to a count of Result.Space.
func (w *world) did(what string, n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.result.Space[what] += n
}

// What every run does at least.
const (
	ackedMin       = 500 // entries
	journaledMin   = 5   // entries
	compactionsMin = 5
	deletionsMin   = 200 // objects
)

// cutFragments is after how many fragments a chain is cut.
const cutFragments = 4

// Slow enough that minutes don't cost a million entries.
var (
	peers = testcluster.Link{Delay: time.Millisecond, Jitter: time.Millisecond}
	store = testcluster.Link{Delay: 10 * time.Millisecond, Jitter: 20 * time.Millisecond}
)

// recoveryTime is how long it may take a cluster to work again once nothing is wrong: some
// elections, and leases that lapse.
const recoveryTime = 5 * time.Minute

// backoff is how long a node waits at most before it asks the store again. Most of
// what an outage costs are requests.
const backoff = 2 * time.Second

// slowness is how many times longer than by default nodes wait for signs of life of
// each other. Most of what a quiet minute costs are those.
const slowness = 8

// configure makes nodes that are in no hurry, and their chains of small fragments, with
// so many cuts that some are merged before the next fault ends the chain. With every other
// seed the raft log is so short that a node that was away needs a snapshot.
//
// With most seeds, cycles are so frequent that a node can miss several of them in one fault.
// With some, reads have no cache.
func (w *world) configure(i int, c *node.Config) {
	c.Log = wal.Settings{Window: 4, FragmentBytes: 64 << 10, CutFragments: cutFragments, ScrubInterval: 2 * time.Minute, UploadInterval: w.uploadInterval()}
	if w.seed%7 == 1 {
		c.Log.Window = 0 // the default, of which only a part may be partly filled
	}
	c.GC = node.GCConfig{Interval: time.Duration(8+w.seed%7*3) * time.Second, CompactionDelay: time.Second}
	if w.rareCycles() {
		c.GC = node.GCConfig{Interval: 3 * time.Minute, CompactionDelay: time.Hour}
	}
	if w.seed%5 < 2 {
		c.Log.CacheBytes = -1
	}
	c.Cluster.Heartbeat, c.Cluster.LeaseTTL = slowness*cluster.HeartbeatDefault, slowness*node.LeaseTTLDefault
	if err := kafkatest.Listen(c); err != nil {
		w.logf("%s has no Kafka listener: %v", c.Name, err) // it was killed while it started
	}
	if w.upgrades() {
		c.FoundingLevel = fsm.LevelServed
	}
	c.Encryption.NewLogs = w.encryptsAll()
	write := c.Write
	c.Write = func(f func() error) error {
		w.awaitDisk(i)
		return write(f)
	}
	c.SnapshotEntries = w.seed % 2 * 4
	c.Registerer = w.newRegistry()
	for k, b := range c.JournalStores {
		c.JournalStores[k] = b.Through(scatter)
	}
}

// newRegistry returns a registry whose metrics count finds.
func (w *world) newRegistry() prometheus.Registerer {
	metrics := prometheus.NewRegistry()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.metrics = append(w.metrics, metrics)
	return counters{metrics}
}

// rareCycles reports whether cuts pile up between cycles, so that writers merge them.
func (w *world) rareCycles() bool { return w.seed/2%4 == 1 && !w.stateless }

// count sums a counter or a gauge over all lives of all nodes. With values, it takes only the series that have a label
// with one of them.
func (w *world) count(name string, values ...string) (n int) {
	hasValue := func(label *dto.LabelPair) bool { return slices.Contains(values, label.GetValue()) }
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, metrics := range w.metrics {
		all, err := metrics.Gather()
		if err != nil {
			w.Errorf("gather metrics: %v", err)
		}
		for _, f := range all {
			if f.GetName() != name {
				continue
			}
			for _, m := range f.GetMetric() {
				if len(values) == 0 || slices.ContainsFunc(m.GetLabel(), hasValue) {
					n += int(m.GetCounter().GetValue() + m.GetGauge().GetValue())
				}
			}
		}
	}
	return n
}

// live has the cluster work while all that goes wrong, and until it works again.
func (w *world) live(events []event) {
	ctx, cancel := context.WithCancel(w.Context())
	var all sync.WaitGroup
	defer func() {
		cancel()
		w.Heal() // unblocks the goroutines that wait on a stalled link
		all.Wait()
		w.closing.Wait()
	}()
	w.kafka = w.startKafka(w.Context())
	defer w.kafka.Stop()
	w.clients(ctx, &all)
	if w.upgrades() {
		all.Go(func() { w.upgrade(ctx, rand.New(rand.NewPCG(w.seed, 1<<61)), w.kafka) })
	}
	for _, k := range w.keepers {
		all.Go(func() { k.run(ctx) })
	}
	w.survivePartial(ctx, dice{rand.New(rand.NewPCG(w.seed, 1<<62)), len(w.keepers)})
	w.surviveSickness(ctx, dice{rand.New(rand.NewPCG(w.seed, 1<<60)), len(w.keepers)})
	w.storm(events, storms)
	w.logf("all faults have ended")
	w.recover(ctx)
	cancel()
	all.Wait()
	w.finishClients()
}

// finishClients makes the clients' last checks, once all faults and the clients have ended.
func (w *world) finishClients() {
	w.finishKafka(w.Context(), w.kafka)
	for _, n := range w.running() {
		if err := w.caller.judge(w.Context(), n); err != nil {
			w.Errorf("%v", err)
		}
	}
	if w.Failed() {
		return
	}
	last, stop := context.WithTimeout(w.Context(), recoveryTime)
	defer stop()
	if err := w.retention.end(last); err != nil {
		w.Errorf("log %s: %v", expiring, err)
	}
	if err := w.consumer.end(last); err != nil {
		w.Errorf("cursor %s: %v", cursorName, err)
	}
	if err := w.queues.end(last); err != nil {
		w.Errorf("the subscriptions, at the end: %v", err)
	}
	if err := w.table.end(last); err != nil {
		w.Errorf("log %s: %v", w.table.Name, err)
	}
	if w.stateless || w.rareCycles() || w.seed%8 < 2 { // otherwise the audit meets the bucket as the faults have left it
		w.collectAll(last)
	}
	w.countEncrypted(last)
	w.forks.end(last)
	if err := w.prefixes.end(last); err != nil {
		w.Errorf("the followers of a prefix, at the end: %v", err)
	}
	if w.zones != nil && !w.Failed() {
		w.zones.end()
	}
}

// running returns the nodes that run and take writes.
func (w *world) running() (all []*testcluster.Node) {
	for _, k := range w.keepers {
		if k.node.Node() != nil {
			all = append(all, k.node)
		}
	}
	return all
}

// pickNode draws a node that takes writes. It may be down.
func (w *world) pickNode(rnd *rand.Rand) *testcluster.Node {
	if up := w.running(); w.stateless && len(up) > 0 { // most hosts are idle
		return oneOf(rnd, up...)
	}
	return oneOf(rnd, w.keepers...).node
}

// pickReader is pickNode, but may also draw a read-only instance.
func (w *world) pickReader(rnd *rand.Rand) *testcluster.Node {
	if up := w.Up(); w.stateless && len(up) > 0 {
		return w.Node(oneOf(rnd, up...))
	}
	return w.pickNode(rnd)
}

// logs are those that clients write to. The load trims the last.
var logs = []string{"a", "b", expiring, "c"}

// clients starts the clients, which run until ctx ends. Their logs exist when it returns.
func (w *world) clients(ctx context.Context, all *sync.WaitGroup) {
	var err error
	if w.retention, err = newRetention(ctx, w); err != nil {
		w.Fatalf("create log %s: %v", expiring, err)
	}
	if w.consumer, err = newConsumer(ctx, w); err != nil {
		w.Fatalf("create log %s and its cursor: %v", consumed, err)
	}
	if w.prefixes, err = newPrefixClients(ctx, w, prefixesInStorms); err != nil {
		w.Fatalf("create the accounts: %v", err)
	}
	for _, name := range logs {
		if _, err := testcluster.OpenLog(ctx, w.Client(), name); err != nil {
			w.Errorf("create log %s: %v", name, err)
		}
	}
	if w.queues, err = newJobQueues(ctx, w, subscriptionsInStorms); err != nil {
		w.Fatalf("create the logs of jobs: %v", err)
	}
	w.queues.start(ctx, all)
	load := testcluster.Load{
		Ledger: w.ledger, Logs: logs, Anonymous: 1, Named: 1,
		Exclusive: true, Conditional: true, Follow: true, Trim: true, Pause: 12 * time.Second, Seed: w.seed,
	}
	client := w.Client()
	all.Go(func() {
		if err := load.Run(ctx, client); err != nil {
			w.logf("the load has ended: %v", err)
			w.Errorf("the load: %v", err)
		}
	})
	w.caller = &caller{w: w, client: w.Dial("caller"), rnd: rand.New(rand.NewPCG(w.seed, 1<<63|1))}
	all.Go(func() { w.caller.run(ctx) })
	w.forks = &forks{w: w, client: w.Dial("forker")}
	w.table = newTable(w)
	start := func(stream uint64, clients ...func(context.Context, *rand.Rand)) {
		for i, f := range clients {
			all.Go(func() { f(ctx, rand.New(rand.NewPCG(w.seed, 1<<63|stream+uint64(i)))) })
		}
	}
	start(2, w.retention.run, w.operate, w.operate, w.catchUp, w.catchUp)
	start(8, w.forks.run, w.consumer.run, w.table.write, w.table.replay)
	start(20, (&undoer{forks: forks{w: w, client: w.Dial("undoer")}}).run)
	start(30, w.prefixes.clients()...)
	w.startWorkloads(ctx, all)
	if w.zones != nil {
		all.Go(func() { w.zones.countFallbacks(ctx) })
	}
	if w.hasJournals() {
		switcher := w.Dial("switcher") // before the first fault, which may stop all nodes
		start(7, func(ctx context.Context, rnd *rand.Rand) { w.switchDurability(ctx, switcher, rnd) })
	}
	if w.stateless {
		return // the other clients need several nodes
	}
	if w.relay, err = newRelay(ctx, w); err != nil {
		w.Fatalf("create the relay's logs: %v", err)
	}
	start(21, (&restorer{forks{w: w, client: w.Dial("restorer")}}).run)
	start(12, w.copier.copyAtRandom, w.copier.backUpAtRandom, w.moveIdleLogs)
}

// recover waits until all nodes run, and every log takes entries again.
func (w *world) recover(ctx context.Context) {
	for began := time.Now(); len(w.Up()) < len(w.keepers) && !w.Failed(); _ = retry.Sleep(ctx, time.Second) {
		if time.Since(began) > recoveryTime {
			w.Errorf("%v after all faults have ended, only nodes %v run", recoveryTime, w.Up())
		}
	}
	if !w.awaitNoVerdicts(ctx) { // a sick node is not ready
		return
	}
	w.AwaitReady()
	for _, name := range logs {
		limited, cancel := context.WithTimeout(ctx, recoveryTime)
		if err := w.appendOne(limited, name); err != nil {
			w.Errorf("log %s does not go on, %v after all faults have ended: %v", name, recoveryTime, err)
		}
		cancel()
	}
}

func (w *world) appendOne(ctx context.Context, name string) error {
	log, err := testcluster.OpenLog(ctx, w.Client(), name)
	if err != nil {
		return err
	}
	out, err := log.Writer(ctx)
	if err != nil {
		return err
	}
	return errors.Join(w.appendTo(ctx, out, name, "last"), out.Close())
}

// appendTo appends the only entry of a producer.
func (w *world) appendTo(ctx context.Context, out *wpd.Writer, log, producer string) error {
	_, err := w.appendEntry(ctx, out, log, producer)
	return err
}

// appendEntry is appendTo, and returns the entry's LSN.
func (w *world) appendEntry(ctx context.Context, out *wpd.Writer, log, producer string) (wpd.LSN, error) {
	w.mu.Lock()
	nonce := w.nonces.Uint64()
	w.mu.Unlock()
	a := w.ledger.Intend(testcluster.Append{Nonce: nonce, Log: log, Producer: producer, Seq: 1, Count: 1})
	lsn, err := out.Append(ctx, a.Entry(w.seed, 0).Data())
	w.ledger.Settle(nonce, lsn, err)
	return lsn, err
}

// logf tells of an event.
func (w *world) logf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	fmt.Fprintf(&w.events, "%7.1fs "+format+"\n", append([]any{time.Since(w.start).Seconds()}, args...)...)
}

func (w *world) told() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.events.String()
}
