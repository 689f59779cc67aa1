package e2e

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
)

const txnPartitions = 8

// BenchmarkTransactionLatency consumes a record, produces it to 8 partitions and commits with its offset.
// It takes turns with the broker at WPD_OTHER_BROKER, which should be set to fsync every write.
func BenchmarkTransactionLatency(b *testing.B) {
	other := &daemon{b: b, kafka: os.Getenv("WPD_OTHER_BROKER")}
	if other.kafka == "" {
		b.Skip("WPD_OTHER_BROKER must be the host:port of another broker")
	}
	ours := startCommand(b, "serve", "--bucket", "file://"+b.TempDir(), "--data-dir", b.TempDir(), "--kafka-group-journal")
	each := max(benchMegabytes(b)/4, 3)
	inTurns(b, "p50-ms", transformLatency(ours, "journal", each), transformLatency(other, "", each))
}

// transformLatency warms a broker up. The result returns the median milliseconds of so many transactions.
func transformLatency(d *daemon, durability string, each int) func(int) float64 {
	b, in := d.b, fmt.Sprint("bench-", time.Now().UnixNano())
	out, admin := in+"-out", d.client(kgo.MetadataMinAge(100*time.Millisecond))
	d.topic(in, 1, durability)
	d.topic(out, txnPartitions, durability)
	b.Cleanup(func() {
		deleteBenchTopic(b, admin, in)
		deleteBenchTopic(b, admin, out)
	})
	produceAll(b, admin, in, 1, (warmUpRounds+rounds)*each)
	s, err := kgo.NewGroupTransactSession(kgo.SeedBrokers(d.kafka), kgo.TransactionalID(in), kgo.ConsumerGroup(in), kgo.ConsumeTopics(in),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ManualFlushing(),
		// Otherwise the sleeps of the client would be measured.
		kgo.ConcurrentTransactionsBackoff(time.Millisecond))
	require.NoError(b, err)
	b.Cleanup(s.Close)
	transform := func() {
		fetches := s.PollRecords(b.Context(), 1)
		require.NoError(b, fetches.Err())
		require.NoError(b, s.Begin())
		result := kgo.AbortingFirstErrPromise(s.Client())
		for p := range int32(txnPartitions) {
			s.Produce(b.Context(), &kgo.Record{Topic: out, Partition: p, Value: fetches.Records()[0].Value}, result.Promise())
		}
		committed, err := s.End(b.Context(), kgo.TryCommit)
		require.NoError(b, err)
		require.NoError(b, result.Err())
		require.True(b, committed)
	}
	for range warmUpRounds * each {
		transform()
	}
	return func(int) float64 {
		all := make([]float64, each)
		for i := range all {
			all[i] = 1000 * seconds(transform)
		}
		return median(all)
	}
}

// BenchmarkTransactionProduce compares a commit every 100 ms with no transactions.
func BenchmarkTransactionProduce(b *testing.B) {
	d := startDaemon(b)
	d.topic("txn", txnPartitions, "bucket")
	client, records := d.client(kgo.TransactionalID("txn"), kgo.MaxBufferedRecords(32<<10)), benchRecords(b)
	produce := func(records int) {
		for i := 0; i < records; {
			require.NoError(b, client.BeginTransaction())
			result := kgo.AbortingFirstErrPromise(client)
			for began := time.Now(); i < records && time.Since(began) < 100*time.Millisecond; i++ {
				client.Produce(context.Background(), &kgo.Record{Topic: "txn", Partition: int32(i % txnPartitions), Value: payload}, result.Promise())
			}
			require.NoError(b, client.Flush(b.Context()))
			require.NoError(b, result.Err())
			require.NoError(b, client.EndTransaction(b.Context(), kgo.TryCommit))
		}
	}
	produce(txnPartitions)
	inTurns(b, "MB/s", func(int) float64 { return payloadSpeed(records, func() { produce(records) }) }, produceSpeed(d))
}

// BenchmarkTransactionRead compares 200 transactions, of which every tenth is aborted, with a plain topic
// that has the committed records.
func BenchmarkTransactionRead(b *testing.B) {
	const transactions = 200
	d := startDaemon(b)
	d.topic("txn", txnPartitions, "bucket")
	d.topic("plain", txnPartitions, "bucket")
	client, plain, each, records := d.client(kgo.TransactionalID("txn")), d.client(), benchRecords(b)/transactions, 0
	for i := range transactions {
		commit := i%10 != 0
		require.NoError(b, client.BeginTransaction())
		produceAll(b, client, "txn", txnPartitions, each)
		require.NoError(b, client.EndTransaction(b.Context(), kgo.TransactionEndTry(commit)))
		if commit {
			produceAll(b, plain, "plain", txnPartitions, each)
			records += each
		}
	}
	read := func(topic string, level kgo.IsolationLevel) func(int) float64 {
		return func(int) float64 {
			consumer := d.client(kgo.ConsumeTopics(topic), kgo.FetchIsolationLevel(level))
			defer consumer.Close()
			return payloadSpeed(records, func() {
				for n := 0; n < records; {
					fetches := consumer.PollFetches(b.Context())
					require.NoError(b, fetches.Err())
					n += fetches.NumRecords()
				}
			})
		}
	}
	inTurns(b, "MB/s", read("txn", kgo.ReadCommitted()), read("plain", kgo.ReadUncommitted()))
}

func benchRecords(b *testing.B) int { return benchMegabytes(b) * 1e6 / len(payload) }

// payloadSpeed returns the MB/s of f, which handles so many records.
func payloadSpeed(records int, f func()) float64 {
	return float64(records*len(payload)) / 1e6 / seconds(f)
}

// produceSpeed creates a topic. The result produces to it without transactions, and returns MB/s.
func produceSpeed(d *daemon) func(int) float64 {
	d.topic("plain", txnPartitions, "bucket")
	client, records := d.client(kgo.MaxBufferedRecords(32<<10)), benchRecords(d.b)
	produceAll(d.b, client, "plain", txnPartitions, txnPartitions)
	return func(int) float64 {
		return payloadSpeed(records, func() { produceAll(d.b, client, "plain", txnPartitions, records) })
	}
}

// appendSpeed is produceSpeed for the Go client.
func appendSpeed(d *daemon) func(int) float64 {
	_, writers := createLogs(d, txnPartitions)
	records := benchRecords(d.b)
	return func(int) float64 {
		return payloadSpeed(records, func() {
			for i := range records {
				writers[i%len(writers)].AppendAsync(d.b.Context(), wpd.Entry{Data: payload})
			}
			for _, w := range writers {
				require.NoError(d.b, w.Flush(d.b.Context()))
			}
		})
	}
}
