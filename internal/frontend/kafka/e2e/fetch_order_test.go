package e2e

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
)

const readDelay = 25 * time.Millisecond

// delayReads makes each read of a store take readDelay. The result counts the reads from now on.
func delayReads(faults *blobtest.Faults) (counts func() (bytes, gets float64)) {
	faults.Add(blobtest.Fault{Kind: blobtest.Read, Delay: readDelay})
	return countReads(faults, faults.Below())
}

// countReads counts the reads from now on. It looks up the sizes of objects in direct.
func countReads(faults *blobtest.Faults, direct blobstore.Raw) (counts func() (bytes, gets float64)) {
	var bytes, gets atomic.Int64
	faults.Hook(func(ctx context.Context, op blobtest.Op) error {
		if op.Kind == blobtest.Read {
			gets.Add(1)
			if _, size, err := direct.ReadRange(ctx, op.Key, 0, 1); err == nil {
				bytes.Add(min(op.Length, size-op.Offset))
			}
		}
		return nil
	})
	return func() (float64, float64) { return float64(bytes.Load()), float64(gets.Load()) }
}

func replayValue(partition, offset, size int) string {
	return fmt.Sprintf("%06d %06d", partition, offset) + strings.Repeat(" ", size-13)
}

// produceRounds writes one fragment for each round, with a record of each partition.
func produceRounds(t *testing.T, conn *kafkatest.Conn, partitions, rounds, size int) {
	for round := range rounds {
		batches := make([][]byte, partitions)
		for p := range batches {
			batches[p] = batchOf(replayValue(p, round, size))
		}
		for _, p := range kafkatest.Ask[*kmsg.ProduceResponse](conn, kafkatest.ProduceRequest("t", 0, batches...)).Topics[0].Partitions {
			require.Zero(t, p.ErrorCode)
		}
	}
}

// consumeRounds checks all records of the first partitions. A response holds a quarter of a round.
func consumeRounds(t *testing.T, conn *kafkatest.Conn, partitions, rounds, size int) {
	req := kafkatest.FetchRequest("t", 0, make([]int64, partitions)...)
	req.MaxBytes = int32(max(partitions/4, 2) * size)
	asked := req.Topics[0].Partitions
	for left := partitions * rounds; left > 0; {
		before := left
		for i, p := range kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0].Partitions {
			for _, value := range valuesOf(t, p) {
				require.True(t, value == replayValue(i, int(asked[i].FetchOffset), size), "partition %d at %d has %.13s", i, asked[i].FetchOffset, value)
				asked[i].FetchOffset, left = asked[i].FetchOffset+1, left-1
			}
		}
		require.Less(t, left, before)
	}
}

func TestConsumerReadsEachObjectOnce(t *testing.T) {
	t.Parallel()
	const rounds, size = 48, 4 << 10
	many := testenv.Pick(32, 1000)
	for _, c := range []struct {
		name       string
		partitions int
		prefetch   int // in rounds
		compacted  bool
		encrypted  bool
		durability string
	}{
		{name: "one partition", partitions: 1, prefetch: 32},
		{name: "many", partitions: many, prefetch: 8},
		{name: "no room to prefetch", partitions: many, prefetch: 1},
		{name: "compacted", partitions: many, prefetch: 8, compacted: true},
		{name: "encrypted with journals", partitions: 16, prefetch: 8, encrypted: true, durability: "journal"},
	} {
		t.Run(c.name, func(t *testing.T) {
			configure := func(conf *node.Config) {
				conf.Log.PrefetchNodeBytes = int64(c.prefetch * c.partitions * size)
				conf.Log.CacheBytes = int64(3 * c.partitions * size) // for the indexes
				conf.Log.FlushInterval, conf.Log.UploadInterval, conf.Log.EncryptByDefault = 10*time.Millisecond, time.Millisecond, c.encrypted
			}
			onOneNode(t, int32(c.partitions), configure, func(t *testing.T, cluster *kafkatest.Cluster, conn *kafkatest.Conn) {
				if c.durability != "" {
					require.NoError(t, alter(conn, kmsg.IncrementalAlterConfigOpSet, "wpd.durability", c.durability))
				}
				produceRounds(t, conn, c.partitions, rounds, size)
				if c.compacted {
					report, err := cluster.Client().RunGC(t.Context())
					require.NoError(t, err)
					require.Positive(t, report.Compactions)
				}
				reads := delayReads(cluster.Node(0).Faults)
				consumeRounds(t, conn, c.partitions, rounds, size)
				fetched, gets := reads()
				ratio := fetched / float64(c.partitions*rounds*size)
				t.Logf("%.2f times the bytes, %.0f requests for %d rounds", ratio, gets, rounds)
				require.InDelta(t, 1, ratio, 0.15)
				require.LessOrEqual(t, gets, 1.5*rounds)
			}, testcluster.WithEncryption())
		})
	}
}

// Compaction keeps every other round in its fragments, and copies the rest into packs. A pack then holds early and late
// slices of a few partitions, and the late ones must not take the memory that the early ones of the others need.
func TestConsumerOfPacksKeepsRequestsInFlight(t *testing.T) {
	t.Parallel()
	const partitions, rounds, size, prefetch = 16, 12, 260 << 10, 8 << 20
	configure := func(c *node.Config) { c.Log.CacheBytes, c.Log.PrefetchNodeBytes = 1<<20, prefetch }
	onOneNode(t, partitions, configure, func(t *testing.T, cluster *kafkatest.Cluster, conn *kafkatest.Conn) {
		for round := range rounds {
			perFragment := []int{2, 4}[round%2] // a fragment of less than 1 MiB is copied
			for first := 0; first < partitions; first += perFragment {
				batches := make([][]byte, perFragment)
				for i := range batches {
					batches[i] = batchOf(replayValue(first+i, round, size))
				}
				for _, p := range kafkatest.Ask[*kmsg.ProduceResponse](conn, kafkatest.ProduceRequest("t", int32(first), batches...)).Topics[0].Partitions {
					require.Zero(t, p.ErrorCode)
				}
			}
		}
		report, err := cluster.Client().RunGC(t.Context())
		require.NoError(t, err)
		require.Positive(t, report.Compactions)

		reads := delayReads(cluster.Node(0).Faults)
		began := time.Now()
		consumeRounds(t, conn, partitions, rounds, size)
		roundTrips := int(time.Since(began) / readDelay)
		fetched, gets := reads()
		ratio := fetched / (partitions * rounds * size)
		t.Logf("%.2f times the bytes, %.0f requests in %d round trips", ratio, gets, roundTrips)
		require.InDelta(t, 1, ratio, 0.15)
		require.LessOrEqual(t, roundTrips, 18)
	})
}

func TestPausedPartitionsHoldNoOthersBack(t *testing.T) {
	const partitions, rounds, size = 16, 64, 1 << 10
	configure := func(c *node.Config) { c.Log.CacheBytes, c.Log.PrefetchNodeBytes = -1, 8*partitions*size }
	onOneNode(t, partitions, configure, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		produceRounds(t, conn, partitions, rounds, size)
		kafkatest.Ask[*kmsg.FetchResponse](conn, kafkatest.FetchRequest("t", 0, make([]int64, partitions)...))
		began := time.Now()
		consumeRounds(t, conn, partitions/2, rounds, size)
		require.Less(t, time.Since(began), 2*time.Second)
		consumeRounds(t, conn, partitions, rounds, size)
	})
}

// One partition always has a new record in the cache, and the other's records are only in the bucket.
func TestNewRecordsDoNotStarveOldOnes(t *testing.T) {
	configure := func(c *node.Config) { c.Log.CacheBytes, c.Log.PrefetchNodeBytes = 100<<10, 64<<10 }
	onOneNode(t, 2, configure, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		old := strings.Repeat("x", 200<<10)
		produce(t, conn, 1, batchOf(old))
		produce(t, conn, 0, batchOf("new"))
		parts := kafkatest.Ask[*kmsg.FetchResponse](conn, kafkatest.FetchRequest("t", 0, 0, 0)).Topics[0].Partitions
		require.Equal(t, [][]string{{"new"}, {old}}, [][]string{valuesOf(t, parts[0]), valuesOf(t, parts[1])})
	})
}

// While records in memory fill each response, the other partitions are looked at only from time to time.
func TestFullResponsesDelayOldRecordsBriefly(t *testing.T) {
	configure := func(c *node.Config) { c.Log.CacheBytes, c.Log.PrefetchNodeBytes = 100<<10, 64<<10 }
	onOneNode(t, 2, configure, func(t *testing.T, _ *kafkatest.Cluster, conn *kafkatest.Conn) {
		old := strings.Repeat("x", 200<<10)
		produce(t, conn, 1, batchOf(old))
		for _, value := range []string{"a", "b", "c"} {
			produce(t, conn, 0, batchOf(value))
		}
		fetchOne := func(offsets ...int64) (values []string) {
			req := kafkatest.FetchRequest("t", 0, offsets...)
			req.MaxBytes = 1
			for _, p := range kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0].Partitions {
				values = append(values, valuesOf(t, p)...)
			}
			return values
		}
		require.Equal(t, []string{"a"}, fetchOne(0))
		require.Equal(t, []string{"b"}, fetchOne(1, 0))
		time.Sleep(100 * time.Millisecond)
		require.Equal(t, []string{old}, fetchOne(2, 0))
		require.Equal(t, []string{"c"}, fetchOne(2, 1))
	})
}
