package compat_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/dev/compat"
)

// transactionalID writes the topic "payments", and the offset of the group "payer".
const transactionalID = "payer-1"

// continueTransactions repeats the last atomic append and makes the next. It then replaces the Kafka
// producer, whose open transaction must be aborted, and commits a new one.
//
// It must come first: a minute after its start, a node forgets ids that are as old as the released ones.
func continueTransactions(t *testing.T, s server, data compat.Data) {
	t.Helper()
	client := s.dial(t)
	logs := []*compat.Log{logNamed(data.Logs, "debit"), logNamed(data.Logs, "credit")}
	last := len(logs[0].Atomic) - 1
	for i, ack := range sendAtomic(t, client, last, logs) {
		require.Equal(t, logs[i].Atomic[last], ack.From, "the sequence is known, and is not stored again")
	}
	appendAtomic(t, client, logs...)

	producer := s.transactionalClient(t)
	defer producer.Close()
	topic := topicNamed(data.Kafka.Topics, "payments")
	topic.Partitions = beginTransaction(t, producer, topic, "committed by the current code")
	require.NoError(t, producer.EndTransaction(t.Context(), kgo.TryCommit))
}

func transfer(sequence int) []byte { return fmt.Append(nil, "transfer ", sequence) }

func sendAtomic(t *testing.T, client *wpd.Client, sequence int, logs []*compat.Log) []wpd.Ack {
	t.Helper()
	atomic := wpd.Atomic{ID: "transfers", Sequence: uint64(sequence)}
	for _, l := range logs {
		log, err := client.Log(t.Context(), l.Name)
		require.NoError(t, err)
		atomic.Parts = append(atomic.Parts, wpd.Part{Log: log, Entries: []wpd.Entry{{Data: transfer(sequence)}}})
	}
	acks, err := client.AppendAtomic(t.Context(), atomic)
	require.NoError(t, err)
	return acks
}

// appendAtomic makes the next atomic append, and notes it in the logs.
func appendAtomic(t *testing.T, client *wpd.Client, logs ...*compat.Log) {
	t.Helper()
	sequence := len(logs[0].Atomic)
	for i, ack := range sendAtomic(t, client, sequence, logs) {
		l := logs[i]
		require.Equal(t, end(l), ack.From, l.Name)
		l.Entries = append(l.Entries, wpd.Entry{LSN: ack.From, Time: ack.Time.UTC(), Data: transfer(sequence)})
		l.Atomic = append(l.Atomic, ack.From)
		l.Skipped++ // the marker
	}
}

func (s server) transactionalClient(t *testing.T) *kgo.Client {
	t.Helper()
	return s.kafkaClient(t, kgo.TransactionalID(transactionalID), kgo.TransactionTimeout(2*time.Minute), kgo.ProducerBatchCompression(kgo.NoCompression()))
}

// beginTransaction sends a record to each partition. It returns the partitions as a commit would leave them.
func beginTransaction(t *testing.T, producer *kgo.Client, topic *compat.Topic, value string) [][]compat.Record {
	t.Helper()
	require.NoError(t, producer.BeginTransaction())
	pending := *topic
	pending.Partitions = slices.Clone(topic.Partitions)
	for p := range pending.Partitions {
		produce(t, producer, &pending, p, compat.Record{Millis: 1e12, Value: []byte(value)})
	}
	return pending.Partitions
}

// sendOffset adds an offset of the group "payer" to the open transaction.
func (r *recorder) sendOffset(producer *kgo.Client, offset int64) compat.Group {
	g := compat.Group{Name: "payer", Topic: "payments", Offset: offset, Metadata: "of a transaction"}
	id, epoch, err := producer.ProducerID(r.t.Context())
	require.NoError(r.t, err)
	added := ask[*kmsg.AddOffsetsToTxnResponse](r.t, producer, &kmsg.AddOffsetsToTxnRequest{TransactionalID: transactionalID, ProducerID: id, ProducerEpoch: epoch, Group: g.Name})
	require.NoError(r.t, kerr.ErrorForCode(added.ErrorCode))
	got := ask[*kmsg.TxnOffsetCommitResponse](r.t, producer, &kmsg.TxnOffsetCommitRequest{
		TransactionalID: transactionalID, ProducerID: id, ProducerEpoch: epoch, Group: g.Name, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: g.Topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{
			{Partition: 1, Offset: offset, Metadata: &g.Metadata},
		}}},
	})
	require.NoError(r.t, kerr.ErrorForCode(got.Topics[0].Partitions[0].ErrorCode))
	return g
}

// decideTransactions makes an atomic append, a commit and an abort. It returns the committed offset.
func (r *recorder) decideTransactions(producer *kgo.Client, offset int64) compat.Group {
	appendAtomic(r.t, r.client, r.logs["debit"], r.logs["credit"])
	topic := r.topic("payments")
	topic.Partitions = beginTransaction(r.t, producer, topic, "committed")
	g := r.sendOffset(producer, offset)
	require.NoError(r.t, producer.EndTransaction(r.t.Context(), kgo.TryCommit))
	beginTransaction(r.t, producer, topic, "aborted")
	r.sendOffset(producer, offset+1)
	require.NoError(r.t, producer.EndTransaction(r.t.Context(), kgo.TryAbort))
	return g
}

func (r *recorder) beginTransactions() {
	r.create("debit", wpd.LogConfig{})
	r.create("credit", wpd.LogConfig{Encrypt: true, Durability: wpd.DurabilityJournal})
	producer := r.transactionalClient(r.t)
	defer producer.Close()
	r.decideTransactions(producer, 1)
}

// finishTransactions leaves a transaction open, and forks its topic with the group.
func (r *recorder) finishTransactions() {
	producer := r.transactionalClient(r.t)
	defer producer.Close()
	g := r.decideTransactions(producer, 3)
	beginTransaction(r.t, producer, r.topic("payments"), "open")
	r.sendOffset(producer, 5)

	r.wpd(r.t, "topic", "fork", "payments", "payments-fork", "--group=payer=payer-fork")
	fork := *r.topic("payments")
	fork.Name = "payments-fork"
	r.acknowledged.Topics = append(r.acknowledged.Topics, fork)
	r.acknowledged.Groups = append(r.acknowledged.Groups, g, compat.Group{Name: "payer-fork", Topic: fork.Name, Offset: g.Offset, Metadata: g.Metadata})
}
