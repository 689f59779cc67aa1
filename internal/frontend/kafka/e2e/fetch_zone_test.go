package e2e

import (
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// zoned has three nodes, each in a zone of its own name. n1 leads the topic t, which has one record.
type zoned struct {
	*kafkatest.Cluster
	leader, near *kafkatest.Conn // to n1 and n3
	replica      int32           // n3
	registries   map[string]*prometheus.Registry
}

func inThreeZones(t *testing.T, durability string, test func(*testing.T, *zoned)) {
	bubble.Test(t, func(t *testing.T) {
		z := &zoned{registries: map[string]*prometheus.Registry{"n1": prometheus.NewRegistry(), "n2": prometheus.NewRegistry(), "n3": prometheus.NewRegistry()}}
		z.Cluster = kafkatest.Start(t, 3, func(c *node.Config) { c.Cluster.Zone, c.Registerer = c.Name, z.registries[c.Name] })
		z.CreateTopic("t", 1, "wpd.durability", durability, "wpd.zone", "n1")
		z.leader, z.near = z.Conn(0), z.Conn(2)
		produce(t, z.leader, 0, batchOf("first"))
		time.Sleep(time.Second)
		m := metadata(z.leader, "t")
		z.replica = m.Brokers[slices.IndexFunc(m.Brokers, func(b kmsg.MetadataResponseBroker) bool { return *b.Rack == "n3" })].NodeID
		require.Contains(t, m.Topics[0].Partitions[0].Replicas, z.replica)
		test(t, z)
	})
}

func pollFrom(rack string, offset int64) *kmsg.FetchRequest {
	req := kafkatest.FetchRequest("t", 0, offset)
	req.Rack, req.MaxWaitMillis = rack, 600_000
	return req
}

func onlyPartition(conn *kafkatest.Conn, req kmsg.Request) kmsg.FetchResponseTopicPartition {
	return kafkatest.Ask[*kmsg.FetchResponse](conn, req).Topics[0].Partitions[0]
}

// crossed counts all bytes between zones, Raft's and gossip's too, with the client beside n3.
func (z *zoned) crossed() (bytes int) {
	for _, pair := range [][2]string{{"n1", "n2"}, {"n1", "n3"}, {"n2", "n3"}, {"n1", testcluster.ClientHost}} {
		bytes += z.Net.Between(pair[0], pair[1]).Bytes
	}
	return bytes
}

func TestConsumersStayInTheirZone(t *testing.T) {
	t.Parallel()
	for _, durability := range []string{"bucket", "journal"} {
		t.Run(durability, func(t *testing.T) {
			inThreeZones(t, durability, func(t *testing.T, z *zoned) {
				const batches, each = 128, 16
				batch := batchOf(slices.Repeat([]string{string(make([]byte, 8<<10))}, each)...)
				for range batches {
					produce(t, z.leader, 0, batch)
				}
				time.Sleep(11 * time.Second)
				before, read := z.crossed(), 0
				p := onlyPartition(z.leader, pollFrom("n3", 0))
				require.Empty(t, valuesOf(t, p))
				require.Equal(t, z.replica, p.PreferredReadReplica)
				offset := int64(0)
				for ; offset <= batches*each; offset += int64(len(recordsOf(t, p))) {
					p = onlyPartition(z.near, pollFrom("n3", offset))
					require.Equal(t, []int64{offset, batches*each + 1}, []int64{recordsOf(t, p)[0].Offset, p.HighWatermark})
					read += len(p.RecordBatches)
				}
				share := float64(z.crossed()-before) / float64(read)
				t.Logf("%.3f %% of the bytes read crossed zones", 100*share)
				require.Less(t, share, 0.01)
				require.EqualValues(t, read, metric(t, z.registries["n3"], "wpd_kafka_fetched_bytes_total", "same"))

				if durability == "journal" {
					produce(t, z.leader, 0, batchOf("not uploaded"))
					require.Equal(t, []string{"not uploaded"}, valuesOf(t, onlyPartition(z.leader, pollFrom("n3", offset))))
					p = onlyPartition(z.near, pollFrom("n3", offset+1))
					require.Empty(t, valuesOf(t, p))
					require.Equal(t, metadata(z.leader, "t").Topics[0].Partitions[0].Leader, p.PreferredReadReplica)
				}
			})
		})
	}
}

func TestLeaderServesWhatNoReplicaCan(t *testing.T) {
	t.Parallel()
	inThreeZones(t, "bucket", func(t *testing.T, z *zoned) {
		for rack, label := range map[string]string{"": "unknown", "n1": "same", "without nodes": "other"} {
			p := onlyPartition(z.leader, pollFrom(rack, 0))
			require.Equal(t, []string{"first"}, valuesOf(t, p))
			require.EqualValues(t, len(p.RecordBatches), metric(t, z.registries["n1"], "wpd_kafka_fetched_bytes_total", label))
			require.Equal(t, []string{"first"}, valuesOf(t, onlyPartition(z.near, pollFrom("n3", 0))))
			require.Equal(t, kerr.NotLeaderForPartition.Code, onlyPartition(z.near, pollFrom(rack, 0)).ErrorCode)
		}
		require.Equal(t, kerr.OffsetOutOfRange.Code, onlyPartition(z.leader, pollFrom("n3", 9)).ErrorCode)

		produce(t, z.leader, 0, batchOf("second"))
		for range 3 { // a client that cannot reach the replica
			require.Equal(t, z.replica, onlyPartition(z.leader, pollFrom("n3", 0)).PreferredReadReplica)
		}
		for offset := range 2 {
			require.Len(t, valuesOf(t, onlyPartition(z.leader, pollFrom("n3", int64(offset)))), 2-offset)
		}
		time.Sleep(80 * time.Second)
		require.Equal(t, z.replica, onlyPartition(z.leader, pollFrom("n3", 2)).PreferredReadReplica)

		z.Kill(2)
		z.AwaitBrokers()
		require.Len(t, valuesOf(t, onlyPartition(z.leader, pollFrom("n3", 0))), 2)
	})
}

func TestReplicaFollowsTheTail(t *testing.T) {
	inThreeZones(t, "bucket", func(t *testing.T, z *zoned) {
		offset := int64(1)
		arrives := func(within time.Duration, meanwhile func()) {
			t.Helper()
			require.NoError(t, z.near.Send(pollFrom("n3", offset)))
			time.Sleep(time.Second)
			meanwhile()
			requireStored(t, z.Cluster, z.leader, batchOf("next"), offset)
			began, p := time.Now(), onlyPartition(z.near, nil)
			if p.ErrorCode == kerr.NotLeaderForPartition.Code { // during a take-over
				p = onlyPartition(z.near, pollFrom("n3", offset))
			}
			require.Equal(t, []string{"next"}, valuesOf(t, p))
			require.Less(t, time.Since(began), within)
			offset++
		}
		arrives(100*time.Millisecond, func() {
			if testenv.Full() {
				time.Sleep(4 * time.Minute) // longer than a chain without readers is followed
			}
		})
		arrives(time.Second, func() {
			z.Kill(0)
			z.leader = z.Conn(1)
		})
		arrives(100*time.Millisecond, func() {})

		require.Equal(t, kerr.OffsetOutOfRange.Code, onlyPartition(z.near, pollFrom("n3", offset+1)).ErrorCode)
		require.NoError(t, z.near.Send(pollFrom("n3", offset)))
		kafkatest.Ask[*kmsg.DeleteTopicsResponse](z.leader, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"t"}})
		require.Equal(t, kerr.UnknownTopicOrPartition.Code, onlyPartition(z.near, nil).ErrorCode)
	})
}
