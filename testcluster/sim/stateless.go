package sim

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/kafkaload"
)

// hostCount is on how many hosts the instances of a stateless run start. Clients know all of them.
const hostCount = 5

const statelessStorms = 2

// deployment is a stateless node in a run. The world's nodes are its hosts.
type deployment struct {
	*world
	records *records
	facts   *facts
	primary *primary

	working context.Context // ends when the clients must
	workers sync.WaitGroup  // the clients
	embeds  atomic.Bool     // new instances run clients of their own
	lives   sync.WaitGroup  // of instances

	// A Writer and a Reader that are opened once, and must outlast every instance.
	lastingWriter *wpd.Writer
	lastingReader *wpd.Reader

	state  sync.Mutex // guards what follows, and what changes in hosts and instances
	hosts  []*host
	starts int
	// followers are the hosts of the read-only instances.
	followers []*host
}

// runStateless is like run, for a stateless node.
func runStateless(t testcluster.TB, seed uint64, result *Result) {
	newWorld(t, seed, result).runDeployment()
}

func (w *world) runDeployment() { w.deploy((*deployment).live) }

// deploy makes a stateless node, lets live use it, and audits it.
func (w *world) deploy(live func(*deployment)) {
	result := w.result
	d := &deployment{world: w}
	d.stateless = true
	d.records = newRecords(d.bucket)
	d.seals = WatchChains(d.records)
	if d.zones != nil {
		d.zones.deployment = d
	}
	d.facts = &facts{w: d.world}
	d.primary = newPrimary(d.world)
	defer func() {
		result.Acked = d.ledger.Entries(testcluster.Acknowledged) - result.Space[kafkaload.Produced]
		result.Events = d.told()
		result.Time = time.Since(d.start)
	}()
	d.makeHosts()
	defer d.killAll()
	live(d)
	if d.Failed() {
		return // of what was broken already, the first is told
	}
	if err := d.audit(); err != nil {
		d.Errorf("%v", err)
	}
}

func (d *deployment) makeHosts() {
	cloud := func(raw blobstore.Raw) blobstore.Raw {
		d.cloud = cloudmodel.New(raw, cloudProfile(), d.seed)
		return d.cloud
	}
	d.startCluster(1, d.configure, testcluster.WithStoreWrapper(cloud), testcluster.WithLinks(peers, peers))
	for i := range hostCount {
		if i > 0 {
			d.Add()
		}
		d.Node(i).Kill()
		d.keepers = append(d.keepers, newKeeper(d.world, i))
		d.hosts = append(d.hosts, &host{Node: d.Node(i)})
	}
}

// configure makes cycles so frequent that an instance misses several of them in one pause.
func (d *deployment) configure(i int, c *node.Config) {
	d.world.configure(i, c)
	c.Stateless = i < hostCount
	c.ReadOnly = !c.Stateless
	if c.ReadOnly {
		c.Kafka = node.KafkaConfig{}
	}
	c.DataDir = ""
	c.Cluster = node.Cluster{}
	c.GC.Interval = time.Duration(8+d.seed%4*4) * time.Second
	if d.brief {
		c.GC.Interval *= 4
	}
}

// takesTurns reports whether each kind of takeover happens once and alone, in place of storms.
func (d *deployment) takesTurns() bool { return d.seed%4 == 2 }

// live has the clients work through all takeovers, and makes their last checks.
func (d *deployment) live() {
	stop := d.beginWork()
	defer d.endWork(stop)
	if err := d.besideIdle(); err != nil {
		d.Errorf("a start beside an idle instance: %v", err)
	}
	d.embeds.Store(true)
	if d.Failed() || !d.startLast(1) {
		return
	}
	d.kafka = d.startKafka(d.Context())
	defer d.kafka.Stop()
	d.clients(d.working, &d.workers)
	if err := d.openLasting(); err != nil {
		d.Fatalf("open log %s: %v", lasting, err)
	}
	d.startFollowers() // after the clients have dialled, so that they know only the other hosts
	defer d.lastingReader.Close()
	defer d.closing.Go(func() { _ = d.lastingWriter.Close() }) // the ledger has every outcome
	d.workers.Go(func() { d.supervise(d.working) })
	for i, f := range []func(context.Context, *rand.Rand){d.facts.run, d.primary.restoreAtRandom} {
		d.workers.Go(func() { f(d.working, rand.New(rand.NewPCG(d.seed, 1<<60|uint64(i)))) })
	}
	rnd := rand.New(rand.NewPCG(d.seed, 0))
	if d.takesTurns() {
		for _, x := range d.takeovers() {
			d.alone(x, rnd)
		}
		d.calm(rnd)
	} else {
		for i := 0; i < statelessStorms && !d.Failed(); i++ {
			d.storm(d.drawStorm(rnd), 1)
			d.calm(rnd)
		}
	}
	stop()
	d.workers.Wait()
	if d.Failed() {
		return
	}
	// An instance may end before its first cleaning, so the background need not have done any.
	ctx, cancel := context.WithTimeout(d.Context(), recoveryTime)
	defer cancel()
	up := d.current().up
	if err := errors.Join(resume(ctx, up), wholeCycle(ctx, up)); err != nil {
		d.Errorf("a whole cycle after all faults have ended: %v", err)
	}
	d.finishClients()
	if !d.Failed() {
		d.tally()
	}
}

// beginWork begins to watch the instances. stop ends that, and the clients.
func (d *deployment) beginWork() (stop context.CancelFunc) {
	d.working, stop = context.WithCancel(d.Context())
	d.workers.Go(func() { d.watch(d.working) })
	return stop
}

func (d *deployment) endWork(stop context.CancelFunc) {
	stop()
	d.Heal()
	d.workers.Wait()
	d.closing.Wait()
}

// calm starts up to three instances at once while nothing goes wrong. One of them must end all others, and go on serving.
func (d *deployment) calm(rnd *rand.Rand) {
	d.logf("all faults have ended")
	if d.Failed() || !d.startLast(1+rnd.IntN(3)) {
		return
	}
	last := d.current()
	d.checkService()
	time.Sleep(2 * toldSpan)
	if d.current() != last {
		d.Errorf("%v has ended, although none has started after it", last)
	}
}

const lasting = "lasting" // the log of the lasting Writer and Reader

func (d *deployment) openLasting() error {
	log, err := testcluster.OpenLog(d.working, d.Dial("lasting"), lasting)
	if err != nil {
		return err
	}
	if d.lastingReader, err = log.Reader(d.working, wpd.Earliest, wpd.Follow()); err != nil {
		return err
	}
	d.lastingWriter, err = log.Writer(d.working)
	return err
}

// checkService checks that clients which have dialled earlier instances reach the one that is left.
func (d *deployment) checkService() {
	ctx, cancel := context.WithTimeout(d.working, recoveryTime)
	defer cancel()
	lsn, err := d.appendEntry(ctx, d.lastingWriter, lasting, fmt.Sprint("lasting-", d.ledger.Now()))
	for e := (wpd.Entry{}); err == nil && e.LSN < lsn; {
		if e, err = d.lastingReader.Next(ctx); err == nil {
			err = d.ledger.Saw(lasting, e)
		}
	}
	if err != nil {
		d.Errorf("a dialled client does not go on after a takeover: %v", err)
	}
}

// tally checks that the run has compacted and collected, and that no reader was told of a loss.
func (d *deployment) tally() {
	d.did(compactions, d.count("wpd_gc_compactions_total"))
	d.did(packMerges, d.count("wpd_gc_pack_merges_total"))
	d.did(deletions, d.count("wpd_gc_deleted_objects_total"))
	d.did(strayFences, d.records.strayCount())
	d.tallyCloud()
	if d.hasJournals() {
		d.tallyJournals()
	}
	space := d.result.Space
	if space[compactions] < compactionsMin || space[deletions] < deletionsMin || space[factsAcknowledged] == 0 || space[snapshotRestores] == 0 || space[followerReads] == 0 {
		d.Errorf("too little was done: %v", space)
	}
	if n := d.count("wpd_wal_lost_ranges_total"); n > 0 {
		d.Errorf("readers were told of %d lost ranges", n)
	}
}

// audit reads everything back: through a new instance after a kill, through the read-only ones, and
// from the bucket alone.
func (d *deployment) audit() error {
	ctx, cancel := context.WithTimeout(d.Context(), 4*recoveryTime)
	defer cancel()
	expect := testcluster.Expect{AcknowledgedMin: ackedMin/storms + d.result.Space[kafkaload.Produced]}
	d.kill(d.current())
	killed := time.Now() // the first collection of the next instance searches for strays
	if !d.startLast(1) {
		return nil // it has failed the run
	}
	if err := d.auditRunning(ctx, expect); err != nil {
		return err
	}
	last := d.current()
	if err := errors.Join(wholeCycle(ctx, last.up), wholeCycle(ctx, last.up)); err != nil {
		return fmt.Errorf("the last cycles: %w", err)
	}
	if err := d.records.checkCollected(killed); err != nil {
		return err
	}
	d.shutDown(last)
	<-last.ended
	if last.closeErr != nil {
		return fmt.Errorf("close the last instance: %w", last.closeErr)
	}
	return d.auditBucket(ctx, expect)
}

func (d *deployment) auditRunning(ctx context.Context, expect testcluster.Expect) error {
	for _, i := range d.Up() {
		if err := d.auditThrough(ctx, d.Node(i).Client(), expect); err != nil {
			return fmt.Errorf("through %s: %w", name(i), err)
		}
	}
	return nil
}

func (d *deployment) auditThrough(ctx context.Context, client *wpd.Client, expect testcluster.Expect) error {
	if err := d.primary.restore(ctx, client); err != nil { // it is linearizable, so a read-only instance catches up
		return err
	}
	var all []testcluster.Contents
	for _, name := range d.ledger.Logs() {
		log, err := client.Log(ctx, name)
		if err != nil {
			return err
		}
		contents, err := testcluster.ReadBack(ctx, log, name, d.ledger)
		if err != nil {
			return err
		}
		all = append(all, contents)
	}
	return errors.Join(testcluster.Check(d.ledger, all, expect).Err(), d.facts.check(ctx, client, d.facts.known()))
}

func (d *deployment) auditBucket(ctx context.Context, expect testcluster.Expect) error {
	keys := d.CopyKeys()
	master, err := keystore.LocalMaster(keys.MasterKey)
	if err != nil {
		return err
	}
	store, err := keystore.Open(ctx, keys.Store, master)
	if err != nil {
		return err
	}
	d.ledger.Keys = keystore.NewCache(store, slog.New(slog.DiscardHandler))
	return testcluster.CheckBucket(ctx, blobstore.New(d.bucket, blobstore.Options{}), d.ledger.Logs(), d.ledger, expect)
}
