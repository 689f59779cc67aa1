package workloads

import (
	"context"
	"math/rand/v2"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

// patience is how much longer than its age a run may take. On fake time, a call that hangs would never end the test.
const patience = 3 * time.Hour

// needs says what a program needs beyond the default settings.
type needs struct {
	journals      bool // a stateless node gets three journal buckets
	kafka         bool
	requestBudget int
	encryption    bool
	smallCache    bool // so that the heap shows what else the node keeps
}

// A world is one deployment, with its stores and what was measured on it. Its methods are for the test's goroutine,
// unless they say otherwise.
type world struct {
	options
	needs
	*report
	t       *testing.T
	ctx     context.Context
	rnd     *rand.Rand
	cluster *testcluster.Cluster
	brokers *kafkatest.Cluster // nil unless the program needs Kafka
	token   string             // the program's
	client  *wpd.Client        // the program's; a restart replaces it

	bucket       blobstore.Raw
	journalZones []blobstore.Raw
	backupBucket blobstore.Raw
	keyStore     blobstore.Raw // nil unless the program needs encryption
	kills        int

	mu        sync.Mutex
	processes map[string]*process // the latest of each node, by name
}

// A process is one start of a node.
type process struct {
	began  time.Time
	killed atomic.Bool
}

func newWorld(t *testing.T, o options, n needs) *world {
	require.Contains(t, []string{stateless, embedded, cluster}, o.setup, "-setup")
	ctx, cancel := context.WithTimeout(t.Context(), o.age+patience)
	t.Cleanup(cancel)
	w := &world{
		options: o, needs: n, report: newReport(t),
		t: t, ctx: ctx, rnd: rand.New(rand.NewPCG(o.seed, 0)), processes: make(map[string]*process),
	}
	w.printf("%s: setup %s, age %v, median GET %v, seed %d\n", t.Name(), o.setup, o.age, slowedS3(o.latency).Read.P50, o.seed)

	w.bucket = w.newStore(slowedS3(o.latency))
	w.backupBucket = w.newStore(slowedS3(o.latency))
	if n.encryption {
		w.keyStore = w.newStore(slowedS3(o.latency))
	}
	if n.journals && o.setup != cluster {
		for zone := range 3 {
			w.journalZones = append(w.journalZones, w.newStore(cloudmodel.Zonal(zone == 0)))
		}
	}

	nodes := 1
	if o.setup == cluster {
		nodes = 3
	}
	opts := []testcluster.Option{testcluster.WithSeed(o.seed), testcluster.WithSecurity()}
	if n.kafka {
		w.brokers = kafkatest.Start(t, nodes, w.configure, opts...)
		w.cluster = w.brokers.Cluster
	} else {
		opts = append(opts, testcluster.WithConfig(func(_ int, c *node.Config) { w.configure(c) }))
		w.cluster = testcluster.New(t, nodes, opts...)
	}

	var err error
	_, w.token, err = w.operator().CreateToken(ctx, "program", wpd.TokenConfig{Allow: []string{"read,append,create:*", "group:*"}})
	require.NoError(t, err)
	w.connect()
	t.Cleanup(w.disconnect)
	return w
}

// slowedS3 returns the model of S3, moved so far away that the median GET takes the given time.
func slowedS3(medianGet time.Duration) cloudmodel.Profile {
	p := cloudmodel.S3()
	extra := max(0, medianGet-p.Read.P50)
	for _, l := range []*cloudmodel.Latency{&p.Create, &p.Read, &p.List, &p.Delete} {
		l.P50 += extra
		l.P95 += extra
		l.P99 += extra
		l.P999 += extra
	}
	return p
}

func (w *world) newStore(profile cloudmodel.Profile) blobstore.Raw {
	m := newMemory()
	w.stores = append(w.stores, m)
	store := cloudmodel.New(m, profile, w.rnd.Uint64())
	w.t.Cleanup(func() { assert.NoError(w.t, store.Close()) })
	return store
}

// open returns a bucket with the options of wpd serve.
func (w *world) open(store blobstore.Raw, a account, p *process) *blobstore.Bucket {
	return blobstore.New(&connection{store: store, meter: &w.meter, account: a, killed: &p.killed}, blobstore.Options{})
}

// configure is called for each start of a node. It replaces testcluster's bucket, which has short timeouts and small
// pages, and checks each delete at a high cost.
func (w *world) configure(c *node.Config) {
	p := &process{began: time.Now()}
	w.mu.Lock()
	w.processes[c.Name] = p
	w.mu.Unlock()

	c.RequestBudget = w.requestBudget
	c.Store = w.open(w.bucket, byNodes, p)
	for _, zone := range w.journalZones {
		c.JournalStores = append(c.JournalStores, w.open(zone, toJournals, p))
	}
	if w.encryption {
		c.Encryption = node.EncryptionConfig{Store: w.open(w.keyStore, toKeyStore, p), MasterKey: make([]byte, 32)}
	}
	if w.smallCache {
		c.Log.CacheBytes = 64 << 10
	}
	if w.setup != cluster {
		c.Stateless = true
		c.DataDir = ""
		c.Cluster = node.Cluster{AdvertiseGRPC: c.Cluster.AdvertiseGRPC}
	}
}

func (w *world) process(i int) *process {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.processes[w.cluster.Node(i).Name]
}

// operator returns a client with all permissions. It ends with the first node.
func (w *world) operator() *wpd.Client { return w.cluster.Node(0).Client() }

// dial is safe for concurrent use.
func (w *world) dial(ctx context.Context, addr string) (net.Conn, error) {
	return w.cluster.Net.Host(testcluster.ClientHost).Dial(ctx, addr)
}

func (w *world) connect() {
	if w.setup == embedded {
		w.client = w.operator()
		return
	}
	w.client = w.dialNodes(w.cluster.All()...)
}

// dialNodes returns a client with the program's token.
func (w *world) dialNodes(nodes ...int) *wpd.Client {
	var addrs []string
	for _, i := range nodes {
		addrs = append(addrs, w.cluster.Node(i).Addr())
	}
	client, err := wpd.Dial(w.ctx, strings.Join(addrs, ","),
		wpd.WithDialer(w.dial), wpd.WithTLSCA(w.cluster.Credential("ca.crt")), wpd.WithToken(w.token))
	require.NoError(w.t, err)
	return client
}

func (w *world) disconnect() {
	if w.client != nil && w.setup != embedded {
		assert.NoError(w.t, w.client.Close())
	}
	w.client = nil
}

// restartNode kills a node, starts it again, and connects the program anew. It returns when the new process began.
func (w *world) restartNode(i int) (began time.Time) {
	w.disconnect()
	w.process(i).killed.Store(true)
	require.True(w.t, w.cluster.Node(i).Kill())
	require.NoError(w.t, w.cluster.Node(i).Start(w.ctx))
	w.cluster.AwaitReady()
	w.connect()
	return w.process(i).began
}

// restart restarts the nodes in turn, one at each call.
func (w *world) restart() {
	w.restartNode(w.kills % len(w.cluster.All()))
	w.kills++
}

// backUp runs one incremental backup.
func (w *world) backUp() {
	began := time.Now()
	ctx := context.WithValue(w.ctx, backupKey{}, true)
	target := w.open(w.backupBucket, backupTarget, new(process))
	done, err := node.Backup(ctx, w.cluster.Node(0).Node(), node.BackupConfig{ToStore: target})
	require.NoError(w.t, err)
	require.NoError(w.t, target.Close())
	w.backedUp = began.Sub(w.began)
	w.notef("a backup took %.1f s, copied %d objects with %.1f MB, and deleted %d",
		time.Since(began).Seconds(), done.CopiedObjects, megabytes(int64(done.CopiedBytes)), done.DeletedObjects)
}

// traced runs f, and returns its duration and the nodes' GETs during it.
func (w *world) traced(f func()) (time.Duration, trace) {
	began := time.Now()
	w.meter.startTrace()
	f()
	return time.Since(began), w.meter.stopTrace()
}

// pauseGC keeps the GETs of compaction out of the traces that follow.
func (w *world) pauseGC() {
	require.NoError(w.t, w.operator().SetGCPaused(w.ctx, true))
	for range 60 {
		_, idle := w.traced(func() { time.Sleep(2 * time.Second) })
		if idle.gets == 0 {
			return
		}
	}
	w.notef("the nodes still read in the background, so the next GETs are too many")
}

// runGC does what wpd gc run --keep-trash=false does.
func (w *world) runGC() {
	require.NoError(w.t, w.operator().SetGCPaused(w.ctx, false))
	before := w.meter.total()
	took, gets := w.traced(func() {
		_, err := w.operator().EmptyTrash(w.ctx)
		require.NoError(w.t, err)
		_, err = w.operator().RunGC(w.ctx)
		require.NoError(w.t, err)
	})
	written := w.meter.total().minus(before)[byNodes][packs][put]
	w.notef("gc run took %.1f s, and wrote %d packs with %.1f MB: %v", took.Seconds(), written.requests, megabytes(written.bytes), gets)
}

// restartAll restarts one node after another, which empties all caches.
func (w *world) restartAll() {
	for _, i := range w.cluster.All() {
		w.restartNode(i)
	}
}
