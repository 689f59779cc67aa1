package sim

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/kafkaload"
)

const kafkaRecordsMin = 20

const upgraded = "upgrade"

// startKafka starts the Kafka clients. Their topic is there then.
func (w *world) startKafka(ctx context.Context) *kafkaload.Running {
	load := kafkaload.Load{
		Log: "kafka", Partitions: 2, Seed: w.seed,
		Ledger: func(string) *testcluster.Ledger { return w.ledger },
		Failed: func(err error) {
			w.logf("%v", err)
			w.Errorf("%v", err)
		},
		Dial:  w.Net.Host(testcluster.ClientHost).Dial,
		Pause: 12 * time.Second, Backoff: 2 * time.Second, Timeout: 24 * time.Second, Session: 40 * time.Second,
	}
	if w.stateless {
		load.NoJournals = !w.hasJournals()
		load.Backoff /= 4 // most of the brokers' addresses refuse
	}
	if w.seed/8%2 == 0 { // a group costs more than the other Kafka clients together
		load.Members, load.Incremental = 2, w.seed%3 == 1
	}
	if w.seed%3 != 0 {
		load.Transactions = w.Dial("transactions")
	}
	for i := range w.keepers {
		load.Brokers = append(load.Brokers, kafkatest.Addr(name(i)))
	}
	running, err := load.Start(ctx)
	if err != nil {
		w.Fatalf("%v", err)
	}
	return running
}

// upgrades reports whether the cluster starts at the lowest feature level that a node serves.
func (w *world) upgrades() bool { return w.seed%4 == 3 && !w.stateless }

// upgrade raises the feature level at a random time after the first Kafka records.
func (w *world) upgrade(ctx context.Context, rnd *rand.Rand, load *kafkaload.Running) {
	raise := func(ctx context.Context, n *node.Node) error {
		_, _, err := n.UpgradeCluster(ctx)
		return err
	}
	for sleepUpTo(ctx, rnd, operatorPause/2) {
		if load.Count(kafkaload.Produced) > 0 && w.onSomeNode(ctx, rnd, upgraded, raise) {
			return
		}
	}
}

// finishKafka waits for the Kafka clients to catch up, after all faults have ended.
func (w *world) finishKafka(ctx context.Context, load *kafkaload.Running) {
	if w.Failed() {
		load.Stop()
		return
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryTime)
	defer cancel()
	counts, err := load.Finish(ctx)
	if n := counts[kafkaload.Produced]; err != nil {
		w.Errorf("%v after all faults have ended: %v", recoveryTime, err)
	} else if n < kafkaRecordsMin {
		w.Errorf("only %d Kafka records were acknowledged", n)
	} else if asSent, converted := counts[kafkaload.AsSent], counts[kafkaload.Converted]; converted > 0 || asSent == 0 {
		w.Errorf("%d fetches began with a batch as it was sent, and %d with entries", asSent, converted)
	}
	nodes := w.running()
	for i := 0; i < len(nodes) && load.Transactions != nil && err == nil; i++ {
		if err = load.AuditTransactions(ctx, nodes[i].Client()); err != nil {
			w.Errorf("the transactions, through %s: %v", nodes[i].Name, err)
		}
	}
	for what, n := range counts {
		w.did(what, n)
	}
}

// checkTransactions checks a recovered cluster. Only missing journals may tear a transaction.
func (w *world) checkTransactions(ctx context.Context, r *recoveredCluster) error {
	incomplete := r.Backup != nil && len(r.Backup.Incomplete) > 0
	if incomplete || len(r.Report.Lost) > 0 {
		return nil
	}
	return w.kafka.AuditCopy(ctx, r.Client())
}
