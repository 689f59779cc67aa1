package sim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

const (
	// A run has its neighbours alone for loadSpan, and then its trouble as well for troubleSpan. Each is longer than
	// a request's timeout. Within settleSpan after that, all slots must be free again.
	loadSpan    = 20 * time.Second
	troubleSpan = 25 * time.Second
	settleSpan  = 2 * time.Minute
	// strictSpan is the least time for which a trouble outlasts its grace.
	strictSpan = 10 * time.Second

	// burstGrace is how long after the neighbours' start probes may be late. A node takes some rounds to settle on a
	// limit, up to 10 s if large fragments were cut before. A probe that is under way by then still gets its usual time.
	burstGrace = 10*time.Second + quietBound

	// slotsMax bounds a log's anonymous producers and a node's Kafka connections, so that a few clients can reach it.
	slotsMax = 64

	quietCalls = "calls of a quiet tenant that were answered in time" // a key of Result.Space
)

// contention is a run in which a quiet tenant shares the nodes and their links to the store with busy neighbours.
// Apart from slotsMax and the cache, its nodes have the default settings.
type contention struct {
	*world
	contentionPlan
	rnd *rand.Rand
	// entry is the node that the neighbours crowd, and that serves the calls which no client routes. No trouble
	// is aimed at it alone.
	entry  int
	app    *tenant  // the quiet one
	shared *wpd.Log // its sharedLog
	// When the neighbours begin, and the trouble.
	loadAt, troubleAt time.Time
}

// contentionPlan is what a seed has in store.
type contentionPlan struct {
	neighbours []neighbour
	trouble    trouble
	link       cloudmodel.LinkShape // of a well node
}

// contentionPairs is how many seeds it takes to pair each trouble with each neighbour, and with none.
func contentionPairs() int { return len(troubles) * (len(neighbours) + 1) }

// planContention gives each of the first seeds one pair. Later ones get further neighbours, and other links.
func planContention(seed uint64) contentionPlan {
	pair := int((seed - 1) % uint64(contentionPairs()))
	p := contentionPlan{
		trouble: troubles[pair%len(troubles)],
		link:    cloudmodel.LinkShape{Up: 5e6, Down: 5e6, Queue: 1200 * time.Millisecond},
	}
	mixed := seed > uint64(contentionPairs())
	d := dice{Rand: rand.New(rand.NewPCG(seed, 0))}
	for i, n := range neighbours {
		if i+1 == pair/len(troubles) || mixed && d.IntN(3) == 0 {
			p.neighbours = append(p.neighbours, n)
		}
	}
	if mixed {
		p.link.Up += d.Int64N(3e6)
		p.link.Down += d.Int64N(3e6)
		p.link.Queue -= d.under(1150 * time.Millisecond)
	}
	return p
}

func (p contentionPlan) String() string {
	name := p.trouble.name
	for _, n := range p.neighbours {
		name += "+" + n.name
	}
	return name
}

// runContention is like run, for a run with contention.
func runContention(t testcluster.TB, seed uint64, result *Result) {
	c := &contention{world: newWorld(t, seed, result), contentionPlan: planContention(seed), rnd: rand.New(rand.NewPCG(seed, 1))}
	defer func() {
		c.closing.Wait()
		result.Events = c.told()
		result.Time = time.Since(c.start)
	}()
	c.startNodes()
	c.app = c.newTenant("app", 0)
	probes := c.openProbes(t.Context())
	c.contend(probes)
	c.checkSlots(t.Context(), probes)
}

// startNodes starts three voters, and the further nodes that the trouble needs. Each node is a zone, so that balancing
// leaves a log on the node that it was created for.
func (c *contention) startNodes() {
	profile := cloudmodel.S3()
	profile.Hung = 0 // nothing answers in time beside a request that hangs, unless it happens to be hedged
	cloud := func(raw blobstore.Raw) blobstore.Raw { return cloudmodel.New(raw, profile, c.seed) }
	link := func(i int, raw blobstore.Raw, o *blobstore.Options) blobstore.Raw {
		*o = blobstore.Options{Registerer: c.newRegistry()}
		return c.addLink(i, raw, o)
	}
	configure := func(_ int, conf *node.Config) {
		conf.Cluster.Zone = conf.Name
		conf.Log.CacheBytes = -1 // every read of an old entry is cold
		conf.Log.AnonymousProducersMax = slotsMax
		conf.Kafka.Connections = slotsMax
		conf.Registerer = c.newRegistry()
		if err := kafkatest.Listen(conf); err != nil {
			c.Errorf("%s has no Kafka listener: %v", conf.Name, err)
		}
	}
	c.startCluster(3, configure, testcluster.WithSecurity(), testcluster.WithLinks(peers, peers),
		testcluster.WithStoreWrapper(cloud), testcluster.WithNodeStore(link))
	c.entry = c.rnd.IntN(3)
	for range c.trouble.nonVoters {
		c.entry = c.Add()
		c.result.Nodes++
	}
	c.AwaitReady()
}

// contend runs the probes beside the neighbours, first on a well cluster and then with the trouble.
func (c *contention) contend(probes []probe) {
	c.shapeLinks(c.link) // before any bulk write, or a node would take its link for a fast one
	if len(c.neighbours) > 0 {
		c.sendFirstBursts()
	}
	var loads []load
	for _, n := range c.neighbours {
		loads = append(loads, n.prepare(c))
	}
	c.logf("%v on links of %+v; the entry is %s", c.contentionPlan, c.link, name(c.entry))
	c.loadAt = time.Now()
	c.troubleAt = c.loadAt.Add(loadSpan)

	ctx, cancel := context.WithCancel(c.Context())
	var running sync.WaitGroup
	defer func() {
		cancel()
		c.shapeLinks(cloudmodel.LinkShape{}) // the neighbours need not wait long for their last appends
		running.Wait()
	}()
	for _, p := range probes {
		running.Go(func() { c.repeat(ctx, p) })
	}
	for i, run := range loads {
		running.Go(func() {
			hits := run(ctx)
			c.did(c.neighbours[i].name, hits)
			if hits == 0 {
				c.Errorf("the neighbour %s has achieved nothing", c.neighbours[i].name)
			}
		})
	}

	time.Sleep(loadSpan)
	if n := c.count("wpd_cluster_verdicts_total"); n > 0 {
		c.Errorf("load alone has caused %d verdicts", n)
	}
	if n := c.count("wpd_blobstore_requests_total", "timeout"); n > 0 {
		c.Errorf("load alone has caused %d timeouts of requests to the store", n)
	}

	e := event{fault: c.trouble.draw(c)}
	e.kind = c.trouble.name
	c.begin(e)
	time.Sleep(time.Until(c.troubleAt.Add(max(troubleSpan, c.trouble.grace+strictSpan))))
	c.checkReady(ctx)
	c.end(e)
	if c.result.Faults[e.kind] == 0 {
		c.Errorf("%s had no effect", e.kind)
	}
}

// sendFirstBursts lets each node find its bottleneck, because any may take over a bulk log. A node sends its first
// burst without a limit, so no probe runs beside it. It must still cause no verdict and no timeout.
func (c *contention) sendFirstBursts() {
	const burstSeconds, burstsMax, noLimit = 6, 5, 4 << 30
	t := c.newTenant("first", 0)
	batch := bulkBatch()
	var writers []*wpd.Writer
	for _, i := range c.All() {
		writers = append(writers, t.openWriter(t.createLog("first-"+name(i), i, wpd.DurabilityBucket)))
	}
	for n := 0; int64(c.count("wpd_blobstore_link_limit_bytes")) >= noLimit; n++ {
		if n == burstsMax {
			c.Errorf("a node has not found its bottleneck in %d bursts", n)
			break
		}
		for range burstSeconds * c.link.Up / bulkBytes {
			for _, w := range writers {
				w.AppendBatchAsync(c.Context(), batch)
			}
		}
		for _, w := range writers {
			c.must("send a first burst", w.Flush(c.Context()))
		}
	}
	for _, w := range writers {
		c.must("close the writer of the first bursts", w.Close())
	}
}

func (c *contention) shapeLinks(shape cloudmodel.LinkShape) {
	for _, i := range c.All() {
		link := c.linkOf(i)
		link.well = shape
		link.SetShape(shape)
	}
}

// voters returns n voters other than the entry.
func (c *contention) voters(n int) []int {
	return slices.DeleteFunc(c.rnd.Perm(3), func(i int) bool { return i == c.entry })[:n]
}

// checkReady checks that the trouble has not made more nodes unready than it explains. It asks for as long as a probe
// may take, because a well node is unready for the moment in which it replaces its chain.
func (c *contention) checkReady(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, quietBound)
	defer cancel()
	unready := make([]error, c.result.Nodes)
	var asking sync.WaitGroup
	for _, i := range c.Up() {
		up := c.Node(i).Node()
		asking.Go(func() {
			if err := untilSuccess(ctx, up.Ready); err != nil {
				unready[i] = fmt.Errorf("%s: %w", name(i), err)
			}
		})
	}
	asking.Wait()
	unready = slices.DeleteFunc(unready, func(err error) bool { return err == nil })
	if len(unready) > c.trouble.unreadyMax {
		c.Errorf("%d nodes are not ready, want at most %d: %q", len(unready), c.trouble.unreadyMax, unready)
	}
}

// slotGauges count what calls hold at a node. All are 0 once the clients have gone.
var slotGauges = []string{
	"wpd_kafka_connections", "wpd_kafka_buffer_bytes", "wpd_rpc_read_streams", "wpd_rpc_receiving_bytes",
	"wpd_wal_waiting_appends", "wpd_wal_in_flight_bytes", "wpd_wal_prefetched_bytes",
}

// checkSlots checks that all is well again once the trouble and the neighbours have ended.
func (c *contention) checkSlots(ctx context.Context, probes []probe) {
	c.closing.Wait()
	ctx, cancel := context.WithTimeout(ctx, settleSpan)
	defer cancel()
	for _, p := range probes {
		if err := untilSuccess(ctx, p.call); err != nil {
			c.Errorf("%v after the trouble, %s still fails: %v", settleSpan, p.name, err)
			return
		}
	}
	takeAll := func(ctx context.Context) error { return c.takeProducerSlots(ctx, slotsMax) }
	if err := untilSuccess(ctx, takeAll); err != nil {
		c.Errorf("%v after the trouble, producer slots are still taken: %v", settleSpan, err)
		return
	}
	c.checkQuietLogs(ctx)
	if err := untilSuccess(ctx, c.gaugesAreZero); err != nil {
		c.Errorf("%v after the trouble, %v", settleSpan, err)
	}
}

func (c *contention) gaugesAreZero(context.Context) error {
	for _, gauge := range slotGauges {
		if n := c.count(gauge); n != 0 {
			return fmt.Errorf("%s is %d", gauge, n)
		}
	}
	return nil
}

// untilSuccess repeats a call until it succeeds. Once ctx has ended, it returns the first error, which names the cause
// better than a deadline does.
func untilSuccess(ctx context.Context, call func(context.Context) error) (first error) {
	for {
		err := call(ctx)
		if err == nil {
			return nil
		}
		if first == nil {
			first = err
		}
		if retry.Sleep(ctx, probePause) != nil {
			return first
		}
	}
}
