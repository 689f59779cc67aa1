package e2e

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// at returns a batch as a consumer gets it at an offset.
func at(offset int64, batch []byte) []byte {
	return append(binary.BigEndian.AppendUint64(nil, uint64(offset)), batch[8:]...)
}

func numbered(n int) []recordtest.Record {
	all := make([]recordtest.Record, n)
	for i := range all {
		all[i] = recordtest.Record{Offset: int64(i), Time: int64(i), Key: fmt.Append(nil, i), Value: fmt.Appendf(nil, `{"n":%d}`, i)}
	}
	return all
}

func entriesOf(t *testing.T, log *wpd.Log, opts ...wpd.ReadOption) (all []fragment.Entry) {
	t.Helper()
	for e, err := range log.Read(t.Context(), wpd.Earliest, opts...) {
		require.NoError(t, err)
		all = append(all, fragment.Entry{Headers: e.Headers, Data: e.Data})
	}
	return all
}

type keepOpen struct{ blobstore.Raw }

func (keepOpen) Close() error { return nil }

func requireWholeBucket(t *testing.T, c *kafkatest.Cluster) {
	t.Helper()
	report, err := offline.Verify(t.Context(), blobstore.New(keepOpen{c.Store}, blobstore.Options{}), offline.VerifyOptions{})
	require.NoError(t, err)
	require.Empty(t, report.Problems)
}

func TestFetchGivesWholeBatches(t *testing.T) {
	onOneNode(t, 2, nil, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		first, second := sequenced(0, "a", "b", "c"), recordtest.Encode(3, numbered(2000)...)
		for p := range int32(2) {
			produce(t, conn, p, first)
			produce(t, conn, p, second)
		}
		second = at(3, second)
		limited := func(partitionBytes, bytes int32, offsets ...int64) (all [][]byte) {
			req := kafkatest.FetchRequest("t", 0, offsets...)
			req.MaxBytes = bytes
			for i := range offsets {
				req.Topics[0].Partitions[i].PartitionMaxBytes = partitionBytes
			}
			for _, p := range kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0].Partitions {
				require.EqualValues(t, 2003, p.HighWatermark)
				all = append(all, p.RecordBatches)
			}
			return all
		}
		require.Equal(t, [][]byte{slices.Concat(first, second), second}, limited(1<<20, 1<<20, 1, 2002), "inside a batch")
		require.Equal(t, [][]byte{second, {}}, limited(1000, 1<<20, 3, 3), "only the first batch may exceed a limit")
		require.Equal(t, [][]byte{{}, second}, limited(1000, 1000, 2003, 3))
		require.Equal(t, [][]byte{first, {}}, limited(0, 0, 0, 0))
		require.Equal(t, [][]byte{first, first}, limited(1000, 1<<20, 0, 0))
		require.Equal(t, [][]byte{first, {}}, limited(1000, int32(2*len(first)-1), 0, 0))
	})
}

func TestAppendTimeIsFetched(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		c.CreateTopic("timed", 1, "message.timestamp.type", "LogAppendTime")
		out := kafkatest.Ask[*kmsg.ProduceResponse](conn, kafkatest.ProduceRequest("timed", 0, recordtest.Encode(4, numbered(2)...))).Topics[0].Partitions[0]
		require.InDelta(t, time.Now().UnixMilli(), out.LogAppendTime, 1000)
		want := numbered(2)
		want[0].Time, want[1].Time = out.LogAppendTime, out.LogAppendTime
		require.Equal(t, want, recordsOf(t, conn.Fetch("timed", 0, 0)))
		require.Equal(t, []wpd.Header{{Key: "kafka.key", Value: []byte("0")}}, entriesOf(t, openLog(t, c, "timed"))[0].Headers)
	})
}

// The same records are stored before and after an upgrade. Every reader gets the same of both,
// also after a trim and a fork inside a batch, a compaction and a restart.
func TestBothKindsOfBatch(t *testing.T) {
	t.Parallel()
	for _, topic := range []string{"plain", "encrypted"} {
		onRecorded(t, "batches", func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
			const n = 1200
			log, ctx := openLog(t, c, topic), t.Context()
			records := append(numbered(n-7), recordtest.Awkward()...)
			send := func(sequence int32) (int64, []byte) {
				b := recordtest.Batch(3, records...)
				b.ProducerID, b.ProducerEpoch, b.FirstSequence = 7, 0, sequence
				offset, err := conn.Produce(topic, 0, recordtest.Seal(b))
				require.NoError(t, err)
				return offset, at(offset, recordtest.Seal(b))
			}
			offset, sent := send(0)
			require.Zero(t, offset, "it is stored already")
			require.NotEqual(t, sent, conn.Fetch(topic, 0, 0).RecordBatches)
			_, sent = send(n)
			require.Equal(t, sent, conn.Fetch(topic, 0, n).RecordBatches)

			want := entriesOf(t, log)
			require.Equal(t, want[:n], want[n:])
			requireRead := func(name string, from, to int) {
				t.Helper()
				log := openLog(t, c, name)
				require.Equal(t, want[from:to], entriesOf(t, log))
				require.Len(t, entriesOf(t, log, wpd.Where(`headers["kafka.key"] == "500"`)), 2-from/n)
				got := recordsOf(t, conn.Fetch(name, 0, int64(from)))
				require.Len(t, got, to-from)
				for i, r := range got {
					want := records[(from+i)%n]
					want.Offset = int64(from + i)
					require.Equal(t, want, r)
				}
			}
			requireRead(topic, 0, 2*n)
			reader, err := log.Reader(ctx, wpd.From(n+1))
			require.NoError(t, err)
			batch, err := reader.NextBatch(ctx)
			require.NoError(t, err)
			require.Len(t, batch, 1000)
			require.NoError(t, reader.Close())

			_, err = log.Fork(ctx, "fork", wpd.ForkOptions{At: n + 601})
			require.NoError(t, err)
			require.NoError(t, log.Trim(ctx, n+101))
			requireRead(topic, n+100, 2*n)
			_, err = c.Client().RunGC(ctx)
			require.NoError(t, err)
			c.Kill(0)
			c.Start(0)
			c.AwaitBrokers()
			conn = c.Conn(0)
			requireRead(topic, n+100, 2*n)
			requireRead("fork", 0, n+600)
			requireWholeBucket(t, c)
		})
	}
}

func TestLargeHeadersAreTaken(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		key, stack := bytes.Repeat([]byte("k"), 20_000), bytes.Repeat([]byte("s"), 24_000)
		want := []recordtest.Record{{Key: key, Value: []byte("dead"), Headers: []kmsg.Header{{Key: "stack", Value: stack}}}, {Offset: 1, Value: []byte("good")}}
		produce(t, conn, 0, recordtest.Encode(1, want...))
		require.Equal(t, want, recordsOf(t, conn.Fetch("t", 0, 0)))
		log, timestamp := openLog(t, c, "t"), wpd.Header{Key: "kafka.time", Value: []byte("0")}
		whole := []wpd.Header{{Key: "kafka.key", Value: key}, timestamp, {Key: "stack", Value: stack}}
		require.Equal(t, whole, entriesOf(t, log)[0].Headers)
		require.Equal(t, whole, entriesOf(t, log, wpd.Where("lsn == 1"))[0].Headers)
	})
}

func TestMessageLimitIsNotLowered(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		refusal := func(limit string, size int) error {
			require.NoError(t, alter(conn, kmsg.IncrementalAlterConfigOpSet, "max.message.bytes", limit))
			require.Equal(t, limit, changed(conn, kmsg.ConfigResourceTypeTopic, "t")["max.message.bytes"])
			_, err := conn.Produce("t", 0, make([]byte, size))
			require.ErrorIs(t, err, kerr.MessageTooLarge)
			return err
		}
		require.ErrorContains(t, refusal("9000000", 9_000_001), "(max.message.bytes)")
		require.ErrorContains(t, refusal("20000000", 16_000_001), "the most that wpd stores")
		require.NoError(t, openLog(t, c, "t").Configure(t.Context(), func(c *wpd.LogConfig) { c.EntryBytesMax = 5000 }))
		require.Equal(t, "5000", changed(conn, kmsg.ConfigResourceTypeTopic, "t")["max.message.bytes"])
	})
}

// sizedZstd returns a batch whose zstd frame states its size. A node would otherwise add that to a large one.
func sizedZstd(t *testing.T, value []byte) []byte {
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithEncoderLevel(zstd.SpeedFastest))
	require.NoError(t, err)
	b := recordtest.Batch(0, recordtest.Record{Value: value})
	b.Attributes = 4
	b.Records = encoder.EncodeAll(b.Records, nil)
	return recordtest.Seal(b)
}

// The largest batches rest on journals when their writer dies, and are read whole afterwards.
func TestLargestBatches(t *testing.T) {
	testenv.FullOnly(t, "it stores and reads 80 MB several times")
	noise := make([]byte, fragment.KafkaBytesMax-74)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise) // it never fails
	zeros := make([]byte, fragment.KafkaRawBytesMax-13)
	sent := [][]byte{recordtest.Encode(0, recordtest.Record{Value: noise}), at(1, sizedZstd(t, zeros))}
	bubble.Test(t, func(t *testing.T) {
		c := kafkatest.Start(t, 3, func(c *node.Config) { c.Log.UploadInterval = time.Minute })
		c.CreateTopic("t", 1, "max.message.bytes", "16000000", "wpd.durability", "journal")
		conn := c.Conn(0)
		for _, b := range sent {
			produce(t, conn, 0, b)
		}
		require.Len(t, sent[0], fragment.KafkaBytesMax)
		_, err := conn.Produce("t", 0, recordtest.Encode(4, recordtest.Record{Value: append(zeros, 0)}))
		require.ErrorIs(t, err, kerr.MessageTooLarge)
		c.Kill(c.Writer("t"))
		c.Await("another leader", func() bool {
			return slices.ContainsFunc(c.Up(), func(i int) bool {
				conn = c.Conn(i)
				return conn.Fetch("t", 0, 2).ErrorCode == 0
			})
		})
		for offset, want := range sent {
			got := conn.Fetch("t", 0, int64(offset))
			require.NoError(t, kerr.ErrorForCode(got.ErrorCode), "offset %d", offset)
			require.True(t, bytes.Equal(want, got.RecordBatches), "offset %d: %d bytes, want %d", offset, len(got.RecordBatches), len(want))
		}
		log := openLog(t, c, "t")
		for _, opts := range [][]wpd.ReadOption{nil, {wpd.Where("lsn > 0")}} {
			got := entriesOf(t, log, opts...)
			require.True(t, len(got) == 2 && bytes.Equal(noise, got[0].Data) && bytes.Equal(zeros, got[1].Data))
		}
		requireWholeBucket(t, c)
	})
}
