package e2e

import (
	"context"
	"fmt"
	"math"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

func deleteRecords(conn *kafkatest.Conn, offset int64) kmsg.DeleteRecordsResponseTopicPartition {
	t := kmsg.DeleteRecordsRequestTopic{Topic: "t", Partitions: []kmsg.DeleteRecordsRequestTopicPartition{{Offset: offset}}}
	return kafkatest.Ask[*kmsg.DeleteRecordsResponse](conn, &kmsg.DeleteRecordsRequest{Topics: []kmsg.DeleteRecordsRequestTopic{t}}).Topics[0].Partitions[0]
}

func TestWhereAFetchStarts(t *testing.T) {
	onRecorded(t, "sizes", func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		large := strings.Repeat("x", 100_000)
		limited := func(partitionBytes, bytes int32, offsets ...int64) (all [][]string) {
			req := kafkatest.FetchRequest("t", 0, offsets...)
			req.MaxBytes = bytes
			for i := range offsets {
				req.Topics[0].Partitions[i].PartitionMaxBytes = partitionBytes
			}
			for _, p := range kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0].Partitions {
				require.NotNil(t, p.RecordBatches)
				require.EqualValues(t, 5, p.HighWatermark)
				all = append(all, valuesOf(t, p))
			}
			return all
		}
		require.Equal(t, [][]string{{"b", "c", large, "d"}, {"d"}}, limited(1<<20, 1<<20, 1, 4), "inside a batch")
		require.Equal(t, [][]string{{large}, nil}, limited(1000, 1<<20, 3, 3), "only the first record may exceed a limit")
		require.Equal(t, [][]string{nil, {large}}, limited(1000, 1000, 5, 3))
		require.Equal(t, [][]string{{"a"}, nil}, limited(0, 0, 0, 0))
		require.Equal(t, [][]string{{"a", "b"}, {"a", "b"}}, limited(80, 1<<20, 0, 0))
		require.Equal(t, [][]string{{"a", "b", "c"}, {"a", "b", "c"}}, limited(1000, 1<<20, 0, 0))

		require.EqualValues(t, 4, deleteRecords(conn, 4).LowWatermark)
		for _, offset := range []int64{3, 0, -1, 6, math.MaxInt64} { // the connection still has a reader at 3
			require.Equal(t, kerr.OffsetOutOfRange.Code, conn.Fetch("t", 0, offset).ErrorCode, offset)
		}
		p := conn.Fetch("t", 0, 4)
		require.Equal(t, []string{"d"}, valuesOf(t, p))
		require.EqualValues(t, []int64{4, 4, 5}, []int64{p.LogStartOffset, conn.Offset("t", 0, -2).Offset, conn.Offset("t", 0, -1).Offset})
		require.Equal(t, kerr.OffsetOutOfRange.Code, deleteRecords(conn, 6).ErrorCode)
		require.EqualValues(t, 5, deleteRecords(conn, -1).LowWatermark)
	})
}

func TestBatchesKeepTheLimit(t *testing.T) {
	onRecorded(t, "codecs", func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		var want, got []string
		for codec := range 5 {
			for i := range 300 {
				want = append(want, fmt.Sprint(codec, i*i*7919))
			}
		}
		for _, limit := range []int32{100, 2500} {
			for got = nil; len(got) < len(want); {
				req := kafkatest.FetchRequest("t", 0, int64(len(got)))
				req.MaxBytes = limit
				p := kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0].Partitions[0]
				require.LessOrEqual(t, len(p.RecordBatches), int(limit))
				require.NotEmpty(t, p.RecordBatches)
				got = append(got, valuesOf(t, p)...)
			}
			require.Equal(t, want, got)
		}
	})
}

func TestLostRecordsAreNotSkipped(t *testing.T) {
	onOneNode(t, 1, func(c *node.Config) { c.Log.CacheBytes = -1 }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		produce(t, conn, 0, batchOf("a"))
		var key string
		c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Match: func(op blobtest.Op) bool {
			if strings.Contains(fmt.Sprintf("%s", op.Parts), "doomed") {
				key = op.Key
			}
			return false
		}})
		produce(t, conn, 0, batchOf("doomed", "too"))
		produce(t, conn, 0, batchOf("b"))
		lost := c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: key, Flip: -1})
		require.Equal(t, []string{"a"}, valuesOf(t, conn.Fetch("t", 0, 0)))
		for _, offset := range []int64{1, 1, 2} {
			p := conn.Fetch("t", 0, offset)
			require.Equal(t, kerr.CorruptMessage.Code, p.ErrorCode)
			require.Empty(t, p.RecordBatches)
		}
		require.NotZero(t, lost.Hits())
		require.Equal(t, []string{"b"}, valuesOf(t, conn.Fetch("t", 0, 3)))
	})
}

func TestFetchWaits(t *testing.T) {
	onOneNode(t, 200, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		req := kafkatest.FetchRequest("t", 0, make([]int64, 100)...)
		req.MaxWaitMillis = 3000
		kafkatest.Ask[*kmsg.FetchResponse](conn, req)
		var requests blobtest.RequestCounter
		c.Node(0).Faults.Hook(requests.Hook)
		began := time.Now()
		kafkatest.Ask[*kmsg.FetchResponse](conn, req)
		require.InDelta(t, 3, time.Since(began).Seconds(), 0.1)
		require.Zero(t, requests.Load(), "an idle consumer reads nothing")

		req.MinBytes, began = 100, time.Now()
		require.NoError(t, conn.Send(req))
		producer := c.Conn(0)
		for _, partition := range []int32{99, 150, 3} {
			time.Sleep(200 * time.Millisecond)
			produce(t, producer, partition, batchOf("a"))
		}
		parts := kafkatest.Ask[*kmsg.FetchResponse](conn, nil).Topics[0].Partitions
		require.Equal(t, []string{"a", "a"}, append(valuesOf(t, parts[3]), valuesOf(t, parts[99])...))
		require.Less(t, time.Since(began), time.Second)
	})
}

func TestOffsetsByTime(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		now := time.Now().UnixMilli()
		produce(t, conn, 0, recordtest.Encode(3, recordtest.Record{Time: 1000}, recordtest.Record{Time: 3000}, recordtest.Record{Time: 2000}))
		time.Sleep(time.Minute)
		produce(t, conn, 0, recordtest.Encode(0, recordtest.Record{Time: now + 50_000}, recordtest.Record{Time: now + 55_000}))
		for at, want := range map[int64][2]int64{
			0: {0, 1000}, 1001: {1, 3000}, 2000: {1, 3000}, 3001: {3, now + 50_000}, now + 50_001: {4, now + 55_000},
			now + 55_001: {-1, -1}, math.MaxInt64: {-1, -1},
		} {
			p := conn.Offset("t", 0, at)
			require.Zero(t, p.ErrorCode)
			require.Equal(t, want, [2]int64{p.Offset, p.Timestamp}, at)
		}
	})
}

// TestPositionIsNeverReset asks every node for a valid offset while it lags, and through a take-over.
func TestPositionIsNeverReset(t *testing.T) {
	for _, durability := range []string{"bucket", "journal"} {
		t.Run(durability, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { testPositionIsNeverReset(t, durability) })
		})
	}
}

func testPositionIsNeverReset(t *testing.T, durability string) {
	c := kafkatest.Start(t, 3, nil)
	c.CreateTopic("t", 1, "wpd.durability", durability)
	lagging := (c.Leader() + 1) % 3
	writer, third := (lagging+1)%3, (lagging+2)%3
	conns := []*kafkatest.Conn{c.Conn(0), c.Conn(1), c.Conn(2)}
	served := func(i int) bool {
		p := conns[i].Fetch("t", 0, 2)
		if p.ErrorCode != 0 {
			require.Equal(t, kerr.NotLeaderForPartition, kerr.ErrorForCode(p.ErrorCode))
			return false
		}
		require.EqualValues(t, 3, p.HighWatermark)
		require.Equal(t, []string{"a", "b", "c"}, valuesOf(t, p), "the batch that has the offset")
		return true
	}
	require.Empty(t, valuesOf(t, conns[lagging].Fetch("t", 0, 0)))

	c.Partition(c.Names(lagging), append(c.Names(writer, third), testcluster.StoreHost))
	require.Zero(t, produce(t, conns[writer], 0, batchOf("a", "b", "c")))
	require.False(t, served(lagging), "it has heard nothing, so it can neither serve nor refuse the offset")
	c.Heal()
	c.AwaitBrokers()
	conns = []*kafkatest.Conn{c.Conn(0), c.Conn(1), c.Conn(2)}

	c.Kill(c.Writer("t"))
	refused := 0
	c.Await("another leader", func() bool {
		for _, i := range c.Up() {
			if served(i) {
				return true
			}
			refused++
		}
		return false
	})
	require.NotZero(t, refused)
}

// TestCatchingUpReadsOnce has far more data than the node may keep for its readers.
func TestCatchingUpReadsOnce(t *testing.T) {
	const partitions, batches, size = 24, 4, 500_000
	onOneNode(t, partitions, func(c *node.Config) { c.MemoryLimit = 256 << 20 }, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		batch := batchOf(string(make([]byte, size)))
		for p := range int32(partitions) {
			for range batches {
				require.NoError(t, conn.Send(kafkatest.ProduceRequest("t", p, batch)))
			}
			for range batches {
				kafkatest.Ask[*kmsg.ProduceResponse](conn, nil)
			}
		}
		var read atomic.Int64
		c.Node(0).Faults.Hook(func(_ context.Context, op blobtest.Op) error {
			read.Add(op.Length)
			return nil
		})
		req := kafkatest.FetchRequest("t", 0, make([]int64, partitions)...)
		for left := partitions * batches; left > 0; {
			asked := req.Topics[0].Partitions
			for i, p := range kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0].Partitions {
				n := len(recordsOf(t, p))
				asked[i].FetchOffset, left = asked[i].FetchOffset+int64(n), left-n
			}
			req.Topics[0].Partitions = append(asked[5:], asked[:5]...) // clients rotate them
		}
		require.Less(t, read.Load(), int64(partitions*batches*size*3/2))
	})
}
