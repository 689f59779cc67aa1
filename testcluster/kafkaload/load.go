// Package kafkaload is a workload of Kafka producers, consumers and a consumer group, for the
// simulation and for real processes. It notes what it does in a testcluster.Ledger, so the usual
// audit judges it. It checks the promises that only Kafka has by itself.
//
// It speaks the protocol directly. A client library would hide wrong answers behind its retries,
// and its locks would stop a bubble's clock.
package kafkaload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/topics"
)

// What Running.Finish counts.
const (
	Produced   = "Kafka records acknowledged"
	Repeated   = "stored Kafka batches sent again to another node"
	Abandoned  = "refused Kafka batches given up"
	Consumed   = "Kafka records consumed"
	AsSent     = "fetches that began with a batch as it was sent"
	Converted  = "fetches that began with converted entries"
	Commits    = "commits of a group"
	Refusals   = "commits refused to stale members"
	Rebalances = "generations of a group"

	TxnCommitted = "committed transactions"
	TxnAborted   = "aborted transactions"
	TxnFenced    = "requests refused to fenced producers"
)

// txnSuffix makes the name of the topic for transactions.
const txnSuffix = "-txn"

// Load has one idempotent producer and one consumer for each partition of a new topic, whose
// durability changes now and then.
type Load struct {
	Log        string // the topic, as a log's name
	Partitions int    // at least 2
	Members    int    // of a group that consumes the topic too
	// Incremental gives the group the protocol of KIP-848. The nodes' session timeout should be about Session.
	Incremental bool
	// Transactions, unless nil, adds a second topic. This client appends to it atomically, beside a
	// transactional producer for each version of KIP-890.
	Transactions *wpd.Client
	// NoJournals keeps the topics' durability at bucket.
	NoJournals bool
	// Ledger returns the ledger of a partition's log.
	Ledger func(log string) *testcluster.Ledger
	// Failed is told of each broken promise at once.
	Failed func(error)

	Brokers []string
	Dial    func(ctx context.Context, addr string) (net.Conn, error)
	Token   string // empty: no login

	Pause   time.Duration // on average, between two steps of a client
	Backoff time.Duration // on average, after a failure
	Timeout time.Duration // of a request
	Session time.Duration // of the group's members; more than two pauses
	Seed    uint64
}

// Logs returns the names of the partitions' logs.
func (l Load) Logs() (names []string) {
	for p := range l.Partitions {
		names = append(names, fsm.PartitionName(l.Log, p))
	}
	return names
}

// Running is a load at work.
type Running struct {
	Load
	logs     []string
	group    *groupHistory
	outcomes outcomes
	clients  uint64

	cancel    context.CancelCauseFunc
	producing context.Context // ends when Finish begins
	finish    context.CancelFunc
	producers sync.WaitGroup
	others    sync.WaitGroup

	mu       sync.Mutex
	counts   map[string]int
	ends     []int64 // by partition, the offset behind the last acknowledged record
	consumed []int64 // by partition, the consumer's position
	passed   []int64 // the same for the transactions' topic
}

// Start creates the topic, and runs the load until ctx ends. Stop must follow, unless it fails.
func (l Load) Start(ctx context.Context) (*Running, error) {
	r := &Running{
		Load: l, logs: l.Logs(), group: newGroupHistory(l.Partitions),
		counts: make(map[string]int), ends: make([]int64, l.Partitions), consumed: make([]int64, l.Partitions), passed: make([]int64, l.Partitions),
	}
	var txnLogs []*wpd.Log
	err := r.create(ctx, "")
	if err == nil && l.Transactions != nil {
		if err = r.create(ctx, txnSuffix); err == nil {
			txnLogs, err = r.txnLogs(ctx, l.Transactions)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("create the topics of %s: %w", l.Log, err)
	}
	ctx, r.cancel = context.WithCancelCause(ctx)
	r.producing, r.finish = context.WithCancel(ctx)
	launch := func(wg *sync.WaitGroup, what string, run func(*client) error) {
		c := r.newClient(ctx)
		wg.Go(func() {
			defer c.close()
			if err := run(c); err != nil {
				l.Failed(fmt.Errorf("the Kafka %s: %w", what, err))
			}
		})
	}
	for p, log := range r.logs {
		launch(&r.producers, "producer of "+log, func(c *client) error { return c.produce(int32(p)) })
		launch(&r.others, "consumer of "+log, func(c *client) error { return c.consume(int32(p)) })
	}
	r.group.incremental = l.Incremental
	for i := range l.Members {
		launch(&r.others, fmt.Sprint("group's member ", i), (*client).beMember)
	}
	launch(&r.producers, "administrator", (*client).switchDurability)
	if l.Transactions == nil {
		return r, nil
	}
	launchTxn := func(wg *sync.WaitGroup, what string, run func(*client) error) {
		launch(wg, what, func(c *client) error {
			c.topic += txnSuffix
			err := run(c)
			if !errors.Is(context.Cause(ctx), context.Canceled) {
				return err
			}
			return nil // Stop has cut it short
		})
	}
	for p, log := range txnLogs {
		launchTxn(&r.others, "consumer of "+log.Name(), func(c *client) error { return c.consumeCommitted(int32(p)) })
	}
	for _, version := range []int32{1, 2} {
		launchTxn(&r.producers, fmt.Sprint("producer with transactions of version ", version), func(c *client) error { return c.transact(version) })
	}
	launchTxn(&r.producers, "topic's atomic appends", func(c *client) error { return c.appendAtomic(txnLogs) })
	launchTxn(&r.producers, "administrator of the transactions' topic", (*client).switchDurability)
	return r, nil
}

func (r *Running) create(ctx context.Context, suffix string) error {
	c := r.newClient(ctx)
	defer c.close()
	req := &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: c.topic + suffix, NumPartitions: int32(r.Partitions), ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "wpd.durability", Value: c.durability()}},
	}}}
	var err error
	for range 100 {
		var resp *kmsg.CreateTopicsResponse
		if resp, err = ask[*kmsg.CreateTopicsResponse](c, c.anyBroker(), req); err == nil {
			t := resp.Topics[0]
			if err = kafkatest.ErrorOf(t.ErrorCode, t.ErrorMessage); err == nil || is(err, kerr.TopicAlreadyExists) {
				return nil
			}
		}
		c.sleep(ctx, r.Backoff)
	}
	return err
}

func (c *client) durability() *string {
	if c.NoJournals {
		return new("bucket")
	}
	return new([]string{"bucket", "journal"}[c.rnd.IntN(2)])
}

func (c *client) switchDurability() error {
	for c.sleep(c.producing, 20*c.Pause+10*c.Backoff) {
		resp, err := ask[*kmsg.IncrementalAlterConfigsResponse](c, c.anyBroker(), &kmsg.IncrementalAlterConfigsRequest{
			Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
				ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: c.topic,
				Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "wpd.durability", Value: c.durability()}},
			}},
		})
		if err == nil {
			err = kafkatest.ErrorOf(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
		}
		if !excused(err, kerr.RequestTimedOut) {
			return err
		}
	}
	return nil
}

// Finish is for when all faults have ended. The producers must learn the outcome of all that they
// have sent, and the consumers and the group must reach the end, before ctx ends. It stops the
// load, and returns what that did.
func (r *Running) Finish(ctx context.Context) (map[string]int, error) {
	defer r.Stop()
	defer context.AfterFunc(ctx, func() { r.cancel(ctx.Err()) })()
	r.finish()
	if r.producers.Wait(); ctx.Err() != nil {
		return nil, fmt.Errorf("the Kafka producers got no outcome for their last batches: %w", ctx.Err())
	}
	for err := r.behind(); err != nil; err = r.behind() {
		if retry.Sleep(ctx, r.Backoff) != nil {
			return nil, err
		}
	}
	r.Stop()
	counts := maps.Clone(r.counts)
	counts[Rebalances] = r.group.generations()
	counts[TxnCommitted], counts[TxnAborted] = r.outcomes.count()
	if r.Members == 0 {
		return counts, nil
	}
	return counts, r.checkGroup(ctx)
}

// behind returns an error that names a reader that has not reached the end yet.
func (r *Running) behind() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p, end := range r.ends {
		if at := r.consumed[p]; at < end {
			return fmt.Errorf("the Kafka consumer of %s stays at offset %d of %d", r.logs[p], at, end)
		}
		if at, end := r.passed[p], r.outcomes.end(int32(p)); at < end {
			return fmt.Errorf("a transaction hangs: the consumer of partition %d stays at offset %d of %d", p, at, end)
		}
		if at := r.group.answered(int32(p)).offset; r.Members > 0 && at < end {
			return fmt.Errorf("the group stays at offset %d of %d in %s", at, end, r.logs[p])
		}
	}
	return nil
}

// Stop ends the load at once. It may be called again.
func (r *Running) Stop() {
	r.cancel(nil)
	r.producers.Wait()
	r.others.Wait()
}

func (r *Running) count(what string, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.counts[what] += n
}

func (r *Running) newClient(ctx context.Context) *client {
	r.clients++
	topic, _ := topics.NameOf(r.Log)
	return &client{
		Running: r, topic: topic, ctx: ctx, rnd: rand.New(rand.NewPCG(r.Seed, 0x6b61666b61<<16|r.clients)),
		conns: make(map[string]*kafkatest.Conn), leaders: make(map[int32]string),
	}
}
