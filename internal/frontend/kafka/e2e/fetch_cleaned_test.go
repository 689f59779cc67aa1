package e2e

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// keyedTopic is the compacted topic t, and the records that it should have.
type keyedTopic struct {
	*testing.T
	c     *kafkatest.Cluster
	conn  *kafkatest.Conn
	rnd   *rand.Rand
	codec int16
	want  []recordtest.Record
}

// update produces records for 1,000 keys, whose live values fill several sparse batches.
func (k *keyedTopic) update(batches int) {
	for range batches {
		records := make([]recordtest.Record, 100)
		for i := range records {
			records[i] = recordtest.Record{Offset: int64(i), Time: k.rnd.Int64N(1e6), Key: fmt.Append(nil, k.rnd.IntN(1000))}
			if k.rnd.IntN(10) > 0 {
				records[i].Value = fmt.Appendf(nil, "%0800d", k.rnd.Int())
			}
		}
		offset := produce(k.T, k.conn, 0, recordtest.Encode(k.codec, records...))
		k.want = append(k.want, recordsOf(k.T, k.conn.Fetch("t", 0, offset))...)
		time.Sleep(3 * time.Millisecond)
	}
}

func (k *keyedTopic) clean() {
	last, before := make(map[string]int64), len(k.want)
	for _, r := range k.want {
		last[string(r.Key)] = r.Offset
	}
	k.want = slices.DeleteFunc(k.want, func(r recordtest.Record) bool { return last[string(r.Key)] != r.Offset })
	require.Less(k, len(k.want), before)
	_, err := k.c.Client().RunGC(k.Context())
	require.NoError(k, err)
}

// fetch checks one response, and returns the offset after it.
func (k *keyedTopic) fetch(offset int64, limit int32) int64 {
	req := kafkatest.FetchRequest("t", 0, offset)
	req.Topics[0].Partitions[0].PartitionMaxBytes = limit
	p := onlyPartition(k.conn, req)
	got := recordsOf(k.T, p)
	require.NotEmpty(k, got)
	require.True(k, len(got) == 1 || len(p.RecordBatches) <= int(limit))
	from := slices.IndexFunc(k.want, func(r recordtest.Record) bool { return r.Offset >= offset })
	for i, r := range got {
		require.Equal(k, k.want[from+i], r)
	}
	return got[len(got)-1].Offset + 1
}

func (k *keyedTopic) check(start int64) {
	end := k.want[len(k.want)-1].Offset + 1
	for offset := start; offset < end; {
		offset = k.fetch(offset, 400_000)
	}
	require.Equal(k, []int64{start, start, end}, []int64{k.conn.Fetch("t", 0, end).LogStartOffset, k.conn.Offset("t", 0, -2).Offset, k.conn.Offset("t", 0, -1).Offset})
	finds := func(asked, reached int64) {
		want, got := recordtest.Record{Offset: -1, Time: -1}, k.conn.Offset("t", 0, asked)
		if i := slices.IndexFunc(k.want, func(r recordtest.Record) bool { return r.Time >= reached }); i >= 0 {
			want = k.want[i]
		}
		require.Equal(k, []int64{0, want.Offset, want.Time}, []int64{int64(got.ErrorCode), got.Offset, got.Timestamp}, "timestamp %d", asked)
	}
	largest := int64(-1)
	for _, r := range k.want {
		if r.Time > largest {
			largest = r.Time
			finds(largest+1, largest+1)
		}
	}
	finds(0, 0)
	finds(largestTimestamp, largest)
}

func TestCleanedTopic(t *testing.T) {
	t.Parallel()
	for codec, setting := range [][]string{{"message.timestamp.type", "LogAppendTime"}, {"wpd.durability", "journal"}, {"wpd.encrypt", "true"}} {
		t.Run(setting[0], func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := kafkatest.Start(t, 1, nil, testcluster.WithEncryption())
				c.CreateTopic("t", 1, append(setting, "cleanup.policy", "compact,delete", "min.cleanable.dirty.ratio", "0")...)
				k := &keyedTopic{T: t, c: c, conn: c.Conn(0), rnd: rand.New(rand.NewPCG(1, uint64(codec))), codec: int16(2 * codec)}
				k.update(20)
				k.check(0)
				reading := k.fetch(0, []int32{100_000, 20_000, 10_000}[codec])
				k.clean()
				reading = k.fetch(reading, 2000)
				k.update(5)
				k.clean()
				k.fetch(reading, 2000) // its reader has outlasted two cleanings
				for range 10 {
					k.fetch(k.rnd.Int64N(2000), k.rnd.Int32N(5000))
				}
				k.update(2)
				k.check(0)

				require.Zero(t, deleteRecords(k.conn, 1500).ErrorCode)
				time.Sleep(time.Second)
				k.want = slices.DeleteFunc(k.want, func(r recordtest.Record) bool { return r.Offset < 1500 })
				require.Equal(t, kerr.OffsetOutOfRange.Code, k.conn.Fetch("t", 0, 1499).ErrorCode)
				k.check(1500)
			})
		})
	}
}
