package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestJournalsWithoutAFactorStayUnderReplicatedUntilANodeJoins(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := kafkatest.Start(t, 3, func(c *node.Config) { c.Cluster.Zone = "" })
		n1, n2, n3 := brokerID(c, 0), brokerID(c, 1), brokerID(c, 2)
		conn := c.Conn(0)
		require.NoError(t, alterDefault(conn, opSet, "wpd.durability", "journal"))
		for name, factor := range map[string]int16{"t": -1, "one": 1, "two": 2} {
			asked := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: 1, ReplicationFactor: factor}
			out := kafkatest.Ask[*kmsg.CreateTopicsResponse](conn, &kmsg.CreateTopicsRequest{Version: 7, Topics: []kmsg.CreateTopicsRequestTopic{asked}}).Topics[0]
			require.NoError(t, kafkatest.ErrorOf(out.ErrorCode, out.ErrorMessage))
		}
		partition := func(topic string) kmsg.MetadataResponseTopicPartition {
			return metadata(conn, topic).Topics[0].Partitions[0]
		}
		require.Len(t, partition("t").ISR, 3)
		leadAt(t, c, 0)
		requireLacking := func() {
			t.Helper()
			p := partition("t")
			require.Equal(t, [][]int32{{n1, n2, n3}, {n1, n2}, {n3}}, [][]int32{p.Replicas, p.ISR, p.OfflineReplicas})
			require.Len(t, partition("one").Replicas, 1)
			require.Len(t, partition("two").Replicas, 2)
			require.Len(t, partition("two").ISR, 1)
			require.NoError(t, reassign(conn, p.Replicas), "a tool sends back what it has read")
			require.ErrorIs(t, reassign(conn, []int32{n3, n1, n2}), kerr.InvalidReplicaAssignment)
		}

		c.Kill(2)
		c.Await("an under-replicated partition", func() bool { return len(partition("t").ISR) < 3 })
		requireLacking()
		c.Remove(2)
		leadAt(t, c, 0)
		requireLacking()

		c.Add()
		c.Await("all replicas in sync", func() bool { return len(partition("t").ISR) == 3 })
		require.NotContains(t, partition("t").Replicas, n3)
	})
}

func TestReplicasOfJournalsOnASingleNode(t *testing.T) {
	for _, copies := range []int{1, 3} {
		bubble.Test(t, func(t *testing.T) {
			c := kafkatest.Start(t, 1, func(c *node.Config) { c.JournalCopies = copies })
			_, err := c.Client().Create(t.Context(), "t", wpd.LogConfig{Durability: wpd.DurabilityJournal})
			require.NoError(t, err)
			p := metadata(c.Conn(0), "t").Topics[0].Partitions[0]
			require.Len(t, p.Replicas, copies)
			require.Equal(t, []int32{p.Leader}, p.ISR)
			require.Empty(t, p.OfflineReplicas)
		})
	}
}
