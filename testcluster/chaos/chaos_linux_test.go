package chaos

import (
	"context"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/figures"
	"github.com/wpd-io/wpd/testcluster/kafkaload"
)

// chaosStallMax is how long a run may go on without coming nearer to the faults that it wants. The whole run has no
// limit of its own, because its time depends on the machine.
const chaosStallMax = 6 * time.Minute

// chaosLogs are the logs that are written, by a client each.
var chaosLogs = map[string]testcluster.Load{
	"a": {Anonymous: 2, Named: 2, Conditional: true, Follow: true},
	"b": {Anonymous: 1, Named: 2, Follow: true},
	"c": {Anonymous: 2, Named: 1, Trim: true},

	chaosJournalLog: {Anonymous: 1, Named: 1, Conditional: true, Follow: true},
}

// chaos is a cluster of real processes on an object store behind a proxy, and
// clients in processes of their own. Everything happens to it by chance, and at
// a time.
type chaos struct {
	*scenario
	rnd     *rand.Rand
	store   *chaosStore
	users   []*chaosClient
	dues    []due          // the next one first
	kafka   map[string]int // what the Kafka clients did
	replays int            // of the compacted log, over cleaned LSNs
	late    time.Time      // for the next progress

	topicReplays int // of the compacted topic, over cleaned offsets

	kafkaLoad *kafkaload.Running
	disks     *diskGate // nil: no disk can hang on this machine
	sick      bool      // a node has a sickness
}

// TestChaos kills, stops and cuts off whatever takes part, as a seed has it,
// and holds what is left against all that was promised.
func TestChaos(t *testing.T) {
	testenv.FullOnly(t, "faults on real processes, in real time")
	c := newChaos(t, nil)
	c.run()
	c.audit()
	c.record()
	figures.Record(t, figures.ChaosRecovered, c.store.recovered())
}

// run lets all faults happen under load.
func (c *chaos) run() {
	want := map[string]int{
		"kill":                      figures.Scale(3, 20),
		"pause beyond the lease":    figures.Scale(1, 5),
		"outage":                    figures.Scale(1, 3),
		"death of all":              figures.Scale(1, 2),
		"late create":               figures.Scale(1, 4),
		"late create behind a seal": figures.Scale(0, 1),
		"kill of a client":          figures.Scale(1, 4),
	}
	for name := range c.sicknesses() {
		want[name] = figures.Scale(1, 2)
	}
	c.underLoad(func(*kafkaload.Running) { c.happen(want) })
	for name, n := range want {
		require.GreaterOrEqual(c, c.faults[name], n, name)
	}
}

// underLoad runs a script beside all kinds of clients, waits for the cluster to recover, and ends the clients.
func (c *chaos) underLoad(script func(kafka *kafkaload.Running)) {
	topic := c.startTopic()
	finishTable := c.startTable()
	c.late = time.Now().Add(chaosStallMax)
	stop := c.switchDurability("c")
	c.kafkaLoad = c.startKafka()
	script(c.kafkaLoad)
	c.recover()
	stop()
	c.acked(max(someEntries, c.enough-c.count()))
	c.steady()
	c.finishKafka(c.kafkaLoad)
	finishTable()
	topic.finish()
	for _, x := range c.users {
		x.end()
	}
	c.areWell()
	require.Positive(c, c.journaled(), "entries that were acknowledged from journals")
}

func (c *chaos) record() {
	figures.Record(c.T, figures.Kills, c.faults["kill"])
	figures.Record(c.T, figures.Pauses, c.faults["pause beyond the lease"])
	figures.Record(c.T, figures.Outages, c.faults["outage"])
	figures.Record(c.T, figures.Deaths, c.faults["death of all"])
	figures.Record(c.T, figures.Acked, c.count()-c.kafka[kafkaload.Produced])
	figures.Record(c.T, figures.ChaosJournaled, c.journaled())
	figures.Record(c.T, figures.ChaosKafka, c.kafka[kafkaload.Produced])
	figures.Record(c.T, figures.ChaosKafkaRepeated, c.kafka[kafkaload.Repeated])
	figures.Record(c.T, figures.ChaosCommits, c.kafka[kafkaload.Commits])
	figures.Record(c.T, figures.ChaosTxnCommitted, c.kafka[kafkaload.TxnCommitted])
	figures.Record(c.T, figures.ChaosTxnAborted, c.kafka[kafkaload.TxnAborted])
	figures.Record(c.T, figures.ChaosReplays, c.replays)
	figures.Record(c.T, figures.ChaosTopicReplays, c.topicReplays)
}

// newChaos starts the store, the nodes and the clients. All that they leave is
// in the test's directory of artifacts. change may be nil.
func newChaos(t *testing.T, change func(cl *cluster)) *chaos {
	t.Logf("seed %d", *seedFlag)
	dir := t.ArtifactDir()
	c := &chaos{rnd: rand.New(rand.NewPCG(*seedFlag, 0)), store: newChaosStore(t)}
	var err error
	if c.disks, err = newDiskGate(t); err != nil {
		t.Logf("no disk will hang: %v", err)
	}
	cl := newCluster(t, 3, func(cl *cluster) {
		if c.disks != nil {
			cl.begin = c.disks.start
		}
		cl.dir = dir
		cl.enough = figures.Scale(2000, 50_000)
		cl.bucket, cl.seen, cl.brokers = c.store.url, c.store.way, true
		if change != nil {
			change(cl)
		}
		cl.addKeyStore()
	})
	ctx, cancel := context.WithCancel(t.Context())
	t.Cleanup(cancel)
	c.scenario = &scenario{T: t, cluster: cl, name: "chaos", ctx: ctx, ledgers: make(map[string]*testcluster.Ledger), faults: make(map[string]int)}
	c.client = c.dial(cl.all()...)
	t.Cleanup(func() {
		_ = c.client.Close() // it only asked
		if t.Failed() {
			c.store.keep(filepath.Join(dir, "objects"))
			t.Logf("the nodes say:\n%s", cl.said())
		}
	})
	c.create(c.log(chaosJournalLog), wpd.LogConfig{Durability: wpd.DurabilityJournal, Encrypt: true})
	c.create(c.log("a"), wpd.LogConfig{Encrypt: true})
	for _, name := range slices.Sorted(maps.Keys(chaosLogs)) {
		c.users = append(c.users, newChaosClient(c.scenario, c.log(name), chaosLogs[name]))
	}
	return c
}
