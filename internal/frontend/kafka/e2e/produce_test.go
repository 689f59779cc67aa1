package e2e

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// onOneNode runs a test in fake time, with a connection to a node that has the topic t.
func onOneNode(t *testing.T, partitions int32, change func(*node.Config), test func(*testing.T, *kafkatest.Cluster, *kafkatest.Conn), opts ...testcluster.Option) {
	bubble.Test(t, func(t *testing.T) {
		c := kafkatest.Start(t, 1, change, opts...)
		c.CreateTopic("t", partitions)
		test(t, c, c.Conn(0))
	})
}

func batchOf(values ...string) []byte { return recordtest.Encode(0, recordtest.Values(values...)...) }

func sequenced(sequence int32, values ...string) []byte {
	b := recordtest.Batch(0, recordtest.Values(values...)...)
	b.ProducerID, b.ProducerEpoch, b.FirstSequence = 7, 0, sequence
	return recordtest.Seal(b)
}

func produce(t *testing.T, conn *kafkatest.Conn, partition int32, batch []byte) int64 {
	t.Helper()
	offset, err := conn.Produce("t", partition, batch)
	require.NoError(t, err)
	return offset
}

func recordsOf(t *testing.T, p kmsg.FetchResponseTopicPartition) []recordtest.Record {
	t.Helper()
	require.NoError(t, kerr.ErrorForCode(p.ErrorCode))
	records, _, err := recordtest.Decode(p.RecordBatches)
	require.NoError(t, err)
	return records
}

func valuesOf(t *testing.T, p kmsg.FetchResponseTopicPartition) (values []string) {
	t.Helper()
	for _, r := range recordsOf(t, p) {
		values = append(values, string(r.Value))
	}
	return values
}

func openLog(t *testing.T, c *kafkatest.Cluster, name string) *wpd.Log {
	log, err := c.Client().Log(t.Context(), name)
	require.NoError(t, err)
	return log
}

func requireClosed(t *testing.T, conn io.Reader) {
	t.Helper()
	n, _ := io.Copy(io.Discard, conn) // an end and a reset both count
	require.Zero(t, n, "a response came")
}

func TestOnePartitionOfAPipelineFails(t *testing.T) {
	onOneNode(t, 3, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		for p := range int32(3) {
			produce(t, conn, p, batchOf("first"))
		}
		damaged := batchOf("x")
		damaged[len(damaged)-2] ^= 1
		held := c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		for _, req := range []kmsg.Request{
			kafkatest.ProduceRequest("t", 0, sequenced(0, "a", "b"), damaged, batchOf("c"), batchOf("no such partition")),
			kafkatest.ProduceRequest("missing", 0, batchOf("x")),
			kafkatest.ProduceRequest("t", 0, sequenced(5, "gap"), batchOf(string(make([]byte, 1<<20))), batchOf("d")),
			kafkatest.ProduceRequest("t", 0, sequenced(0, "a", "b"), batchOf("e")),
			kafkatest.FetchRequest("t", 0, 1, 1, 1),
		} {
			require.NoError(t, conn.Send(req))
		}
		time.Sleep(time.Second)
		require.Greater(t, held.Waiting(), 1, "later requests must reach the bucket before the first is answered")
		held.Release()
		held.Remove()
		for _, want := range [][]any{
			{int64(1), kerr.CorruptMessage, int64(1), kerr.UnknownTopicOrPartition},
			{kerr.UnknownTopicOrPartition},
			{kerr.OutOfOrderSequenceNumber, kerr.MessageTooLarge, int64(2)},
			{int64(1), int64(1)},
		} {
			var got []any
			for _, p := range kafkatest.Ask[*kmsg.ProduceResponse](conn, nil).Topics[0].Partitions {
				if got = append(got, p.BaseOffset); p.ErrorCode != 0 {
					require.EqualValues(t, -1, p.BaseOffset)
					require.NotEmpty(t, *p.ErrorMessage)
					got[len(got)-1] = kerr.ErrorForCode(p.ErrorCode)
				}
			}
			require.Equal(t, want, got)
		}
		for i, p := range kafkatest.Ask[*kmsg.FetchResponse](conn, nil).Topics[0].Partitions {
			require.Equal(t, [][]string{{"a", "b"}, {"e"}, {"c", "d"}}[i], valuesOf(t, p))
		}
	})
}

func TestUnknownOutcomeIsATimeout(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		produce(t, conn, 0, sequenced(0, "a"))
		held := c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
		_, err := conn.Produce("t", 0, sequenced(1, "b"))
		require.ErrorIs(t, err, kerr.RequestTimedOut)
		held.Release()
		held.Remove()
		c.AwaitReady()
		require.EqualValues(t, 1, produce(t, conn, 0, sequenced(1, "b")))
		require.Equal(t, []string{"a", "b"}, valuesOf(t, conn.Fetch("t", 0, 0)))
	})
}

func TestRecordsWithoutKeysAreNamed(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		c.CreateTopic("table", 1, "cleanup.policy", "compact")
		all := recordtest.Values("a", "b", "c")
		all[1].Key = []byte("k")
		out := kafkatest.Ask[*kmsg.ProduceResponse](conn, kafkatest.ProduceRequest("table", 0, recordtest.Encode(0, all...))).Topics[0].Partitions[0]
		require.Equal(t, kerr.InvalidRecord.Code, out.ErrorCode)
		require.Len(t, out.ErrorRecords, 2)
		require.Equal(t, [2]int32{0, 2}, [2]int32{out.ErrorRecords[0].RelativeOffset, out.ErrorRecords[1].RelativeOffset})
		require.Zero(t, conn.Offset("table", 0, -1).Offset, "nothing of the batch is stored")
	})
}

func TestLimitIsForCompressedBytes(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		const gzip = 1
		large := strings.Repeat("x", 3<<20)
		require.Zero(t, produce(t, conn, 0, recordtest.Encode(gzip, recordtest.Values(large, "small")...)))
		require.True(t, slices.Equal([]string{large, "small"}, valuesOf(t, conn.Fetch("t", 0, 0))))
		log, err := c.Client().Log(t.Context(), "t")
		require.NoError(t, err)
		r, err := log.Reader(t.Context(), wpd.Earliest)
		require.NoError(t, err)
		defer r.Close()
		entries, err := r.NextBatch(t.Context())
		require.NoError(t, err)
		require.Equal(t, len(large), len(entries[0].Data))

		_, err = conn.Produce("t", 0, batchOf(large))
		require.ErrorIs(t, err, kerr.MessageTooLarge)
	})
}

func TestWithoutAcks(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		send := func(topic string) *kafkatest.Conn {
			req, conn := kafkatest.ProduceRequest(topic, 0, batchOf("a")), c.Conn(0)
			req.Acks = 0
			require.NoError(t, conn.Send(req))
			return conn
		}
		require.NoError(t, send("t").Close())
		req := kafkatest.FetchRequest("t", 0, 0)
		req.MaxWaitMillis = 60_000
		require.Equal(t, []string{"a"}, valuesOf(t, kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0].Partitions[0]))
		requireClosed(t, send("missing"))
	})
}

func TestRecordsAreEntries(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		for codec := range int16(5) {
			want := recordtest.Awkward()
			offset := produce(t, conn, 0, recordtest.Encode(codec, want...))
			for i := range want {
				want[i].Offset += offset
			}
			for range 2 { // a fetch must not change what is stored
				got, attributes, err := recordtest.Decode(conn.Fetch("t", 0, offset).RecordBatches)
				require.NoError(t, err)
				require.Equal(t, want, got)
				require.Equal(t, []int16{codec}, attributes)
			}
		}
		old := kafkatest.FetchRequest("t", 0, 0)
		old.Version = 9
		_, attributes, err := recordtest.Decode(kafkatest.Ask[*kmsg.FetchResponse](conn, old).Topics[0].Partitions[0].RecordBatches)
		require.NoError(t, err)
		require.Equal(t, []int16{0, 1, 2, 3, 0}, attributes, "a client this old cannot read zstd")

		log := openLog(t, c, "t")
		var entries []wpd.Entry
		for e, err := range log.Read(t.Context(), wpd.Earliest) {
			require.NoError(t, err)
			require.Equal(t, string(recordtest.Awkward()[len(entries)%7].Value), string(e.Data))
			entries = append(entries, e)
		}
		require.Equal(t, []wpd.Header{{Key: "kafka.key", Value: []byte("key")}, {Key: "kafka.time", Value: []byte("1700000000000")}}, entries[0].Headers)

		w, err := log.Writer(t.Context(), wpd.Compress(wpd.CodecZstd))
		require.NoError(t, err)
		ack, err := w.AppendBatch(t.Context(), append(entries[:7:7], wpd.Entry{Data: []byte("native")}))
		require.NoError(t, err)
		require.NoError(t, w.Close())
		want := append(recordtest.Awkward(), recordtest.Record{Offset: 7, Time: ack.Time.UnixMilli(), Value: []byte("native")})
		for i := range want {
			want[i].Offset += 35
		}
		require.Equal(t, want, recordsOf(t, conn.Fetch("t", 0, 35)), "a copy of the entries is a copy of the records")
	})
}

func TestEveryVersionOfProduceAndFetch(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		for version := range int16(10) {
			req := kafkatest.ProduceRequest("t", 0, batchOf(fmt.Sprint(version)))
			req.Version = version
			code := kafkatest.Ask[*kmsg.ProduceResponse](conn, req).Topics[0].Partitions[0].ErrorCode
			require.Equal(t, version < 3, code == kerr.UnsupportedVersion.Code)
		}
		for version := int16(4); version <= 12; version++ {
			req := kafkatest.FetchRequest("t", 0, 0)
			req.Version = version
			require.Equal(t, []string{"3", "4", "5", "6", "7", "8", "9"}, valuesOf(t, kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0].Partitions[0]))
		}
	})
}

// TestFranzGo runs in real time, because the client's locks would stop a bubble's clock.
func TestFranzGo(t *testing.T) {
	c := kafkatest.Start(t, 1, func(c *node.Config) { c.Kafka.AutoCreate, c.Kafka.Partitions = true, 4 }, testcluster.WithSecurity())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	client := c.Kafka(kgo.AllowAutoTopicCreation(), kgo.ConsumeTopics("orders"), kgo.FetchMaxWait(100*time.Millisecond))
	var sent []*kgo.Record
	for i := range 3000 {
		sent = append(sent, &kgo.Record{Topic: "orders", Key: fmt.Append(nil, i), Value: fmt.Append(nil, "order ", i)})
	}
	require.NoError(t, client.ProduceSync(ctx, sent...).FirstErr())
	want, got := make(map[string]string), make(map[string]string)
	for _, r := range sent {
		want[fmt.Sprint(r.Partition, r.Offset)] = string(r.Value)
	}
	for len(got) < len(sent) {
		fetches := client.PollFetches(ctx)
		require.NoError(t, fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) { got[fmt.Sprint(r.Partition, r.Offset)] = string(r.Value) })
	}
	require.Equal(t, want, got)
	require.Contains(t, got, "3 0")
}
