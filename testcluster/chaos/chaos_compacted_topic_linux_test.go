package chaos

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	saslplain "github.com/twmb/franz-go/pkg/sasl/plain"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
)

const (
	chaosTopicName       = "accounts"
	chaosTopicPartitions = 2
)

// chaosTopic has franz-go keep the same table in each partition of a compacted topic. A change is repeated
// until its commit is answered, so the table is known whatever became of the earlier attempts.
type chaosTopic struct {
	*chaos
	brokers []string
	stop    func()

	changes uint64 // that are committed
	records int    // of those changes, in one partition
	table   map[string]string
	last    map[int32]int64 // by partition, the offset of the last committed record
}

func (c *chaos) startTopic() *chaosTopic {
	t := &chaosTopic{chaos: c, table: map[string]string{}, last: map[int32]int64{}}
	for _, x := range c.nodes {
		t.brokers = append(t.brokers, x.kafka)
	}
	require.NoError(c, t.withClient(c.ctx, waitMax, t.create))
	// A collection after the faults would delete the chains that the test counts and audits.
	c.await("a replay over cleaned offsets", func() bool {
		c.runGC()
		require.NoError(c, t.round(c.ctx, waitMax))
		return t.topicReplays > 0
	})
	t.topicReplays = 0
	ctx, cancel := context.WithCancel(c.ctx)
	var running sync.WaitGroup
	t.stop = func() {
		cancel()
		running.Wait()
	}
	c.Cleanup(t.stop)
	running.Go(func() {
		for said := ""; retry.Sleep(ctx, 100*time.Millisecond) == nil; {
			if err := t.round(ctx, 4*leaseTTL); err != nil && err.Error() != said { // faults cause these; a wrong result fails the test
				said = err.Error()
				c.Logf("topic %s: %s", chaosTopicName, said)
			}
		}
	})
	return t
}

// finish must follow the end of all faults.
func (t *chaosTopic) finish() {
	t.stop()
	require.NoError(t, t.round(t.ctx, waitMax))
	// The audit needs a bucket that does not change.
	require.NoError(t, t.withClient(t.ctx, waitMax, t.endCleaning))
	t.Logf("topic %s: %d changes, %d replays over cleaned offsets", chaosTopicName, t.changes, t.topicReplays)
}

func (t *chaosTopic) round(ctx context.Context, limit time.Duration) error {
	err := t.withClient(ctx, limit, t.write, kgo.TransactionalID(chaosTopicName), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	if err != nil {
		return err
	}
	return t.withClient(ctx, limit, t.replay, kgo.ConsumeTopics(chaosTopicName), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

func (t *chaosTopic) withClient(ctx context.Context, limit time.Duration, f func(context.Context, *kgo.Client) error, opts ...kgo.Opt) error {
	const backoff = 100 * time.Millisecond
	opts = append(opts, kgo.SeedBrokers(t.brokers...), kgo.MetadataMinAge(backoff), kgo.FetchMaxWait(backoff),
		kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))
	if t.secure.Dir != "" {
		opts = append(opts, kgo.DialTLSConfig(t.secure.tls()), kgo.SASL(saslplain.Auth{User: "load", Pass: rootToken}.AsMechanism()))
	}
	client, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	closeClient := sync.OnceFunc(client.Close)
	defer closeClient()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	context.AfterFunc(ctx, closeClient) // franz-go gives up no batch that it has sent
	return f(ctx, client)
}

func (t *chaosTopic) create(ctx context.Context, client *kgo.Client) error {
	resp, err := (&kmsg.CreateTopicsRequest{Topics: []kmsg.CreateTopicsRequestTopic{{
		Topic: chaosTopicName, NumPartitions: chaosTopicPartitions, ReplicationFactor: -1,
		Configs: []kmsg.CreateTopicsRequestTopicConfig{
			{Name: "cleanup.policy", Value: new("compact")}, {Name: "max.compaction.lag.ms", Value: new("1000")},
			{Name: "wpd.durability", Value: new([]string{"bucket", "journal"}[*seedFlag%2])},
		},
	}}}).RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kafkatest.ErrorOf(resp.Topics[0].ErrorCode, resp.Topics[0].ErrorMessage)
}

func (t *chaosTopic) endCleaning(ctx context.Context, client *kgo.Client) error {
	resp, err := (&kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: chaosTopicName,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: "cleanup.policy", Value: new("delete")}},
	}}}).RequestWith(ctx, client)
	if err != nil {
		return err
	}
	return kafkatest.ErrorOf(resp.Resources[0].ErrorCode, resp.Resources[0].ErrorMessage)
}

// write aborts changes to some keys, which must not replace their values, and then commits the next change.
func (t *chaosTopic) write(ctx context.Context, client *kgo.Client) error {
	rnd := rand.New(rand.NewPCG(*seedFlag, t.changes))
	var records []*kgo.Record
	for _, commit := range []kgo.TransactionEndTry{kgo.TryAbort, kgo.TryCommit} {
		records = nil
		for i := range 10 {
			key, value := fmt.Append(nil, "key ", rnd.IntN(1<<rnd.IntN(9))), fmt.Append(nil, t.changes, i, commit)
			if rnd.IntN(5) == 0 {
				value = nil
			}
			for p := range int32(chaosTopicPartitions) {
				records = append(records, &kgo.Record{Topic: chaosTopicName, Partition: p, Key: key, Value: value})
			}
		}
		if err := client.BeginTransaction(); err != nil {
			return err
		}
		if err := client.ProduceSync(ctx, records...).FirstErr(); err != nil {
			return err
		}
		if err := client.EndTransaction(ctx, commit); err != nil {
			return err
		}
	}
	for _, r := range records {
		applyRecord(t.table, r)
		t.last[r.Partition] = r.Offset
	}
	t.changes, t.records = t.changes+1, t.records+len(records)/chaosTopicPartitions
	return nil
}

func applyRecord(table map[string]string, r *kgo.Record) {
	if r.Value == nil {
		delete(table, string(r.Key))
	} else {
		table[string(r.Key)] = string(r.Value)
	}
}

func (t *chaosTopic) replay(ctx context.Context, client *kgo.Client) error {
	tables, reached, records := map[int32]map[string]string{}, map[int32]int64{}, 0
	for p := range t.last {
		tables[p], reached[p] = map[string]string{}, -1
	}
	for !maps.Equal(reached, t.last) {
		fetches := client.PollFetches(ctx)
		if err := cmp.Or(ctx.Err(), fetches.Err()); err != nil {
			return fmt.Errorf("a replay at %v of %v: %w", reached, t.last, err)
		}
		for _, r := range fetches.Records() {
			if r.Offset <= reached[r.Partition] || r.Offset > t.last[r.Partition] {
				t.failed(fmt.Errorf("topic %s: a replay at %v of %v gets offset %d of partition %d", r.Topic, reached, t.last, r.Offset, r.Partition))
			}
			applyRecord(tables[r.Partition], r)
			reached[r.Partition], records = r.Offset, records+1
		}
	}
	for p, got := range tables {
		if !maps.Equal(got, t.table) {
			t.failed(fmt.Errorf("topic %s: partition %d gives %q; want %q", chaosTopicName, p, got, t.table))
		}
	}
	if records < t.records*chaosTopicPartitions {
		t.topicReplays++
	}
	return nil
}
