package e2e

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// onThreeNodes runs a test in fake time for each durability, with the topic t.
func onThreeNodes(t *testing.T, test func(*testing.T, *kafkatest.Cluster)) {
	for _, durability := range []string{"bucket", "journal"} {
		t.Run(durability, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				c := kafkatest.Start(t, 3, nil)
				c.CreateTopic("t", 1, "wpd.durability", durability)
				test(t, c)
			})
		})
	}
}

// produceAt sends a batch until a node, which may have to wait for a take-over, answers as its leader.
func produceAt(c *kafkatest.Cluster, conn *kafkatest.Conn, batch []byte) (offset int64, err error) {
	c.Await("an answer of the leader", func() bool {
		offset, err = conn.Produce("t", 0, batch)
		return !errors.Is(err, kerr.NotLeaderForPartition)
	})
	return offset, err
}

func requireStored(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn, batch []byte, want int64) {
	t.Helper()
	offset, err := produceAt(c, conn, batch)
	require.NoError(t, err)
	require.Equal(t, want, offset)
}

// A new producer's second batch reaches the new writer before its first, which the old one has lost.
func TestSecondBatchComesFirst(t *testing.T) {
	onThreeNodes(t, func(t *testing.T, c *kafkatest.Cluster) {
		old, conn := c.Conn(0), c.Conn(1)
		produce(t, old, 0, batchOf("before"))
		c.Partition(c.Names(0), append(c.Names(1, 2), testcluster.StoreHost))
		require.NoError(t, old.Send(kafkatest.ProduceRequest("t", 0, sequenced(0, "a"))))
		time.Sleep(100 * time.Millisecond)
		c.Kill(0)
		requireStored(t, c, conn, batchOf("after"), 1)

		for _, batch := range [][]byte{sequenced(1, "b"), sequenced(2, "c"), sequenced(2, "c")} {
			_, err := conn.Produce("t", 0, batch)
			require.ErrorIs(t, err, kerr.NotEnoughReplicas, "clients send their oldest batch after it")
		}
		for i, value := range []string{"a", "b", "c"} {
			requireStored(t, c, conn, sequenced(int32(i), value), int64(2+i))
		}
		require.Equal(t, []string{"before", "after", "a", "b", "c"}, valuesOf(t, conn.Fetch("t", 0, 0)))
	})
}

// The writer is paused while a batch becomes durable, and resumes after the seal with another in hand.
func TestWriterResumesAfterTheSeal(t *testing.T) {
	onThreeNodes(t, func(t *testing.T, c *kafkatest.Cluster) {
		old, conn := c.Conn(0), c.Conn(1)
		requireStored(t, c, old, sequenced(0, "a"), 0)
		for _, from := range append(c.Names(1, 2), testcluster.StoreHost) {
			c.Cut(testcluster.Stalled, from, c.Node(0).Name) // it writes, and hears nothing
		}
		require.NoError(t, old.Send(kafkatest.ProduceRequest("t", 0, sequenced(1, "b"))))
		time.Sleep(100 * time.Millisecond)
		c.Pause(0)
		require.NoError(t, old.Send(kafkatest.ProduceRequest("t", 0, sequenced(2, "c"))))
		requireStored(t, c, conn, batchOf("other"), 2) // so b is stored
		c.Heal()
		c.Resume(0)

		stored := kafkatest.Ask[*kmsg.ProduceResponse](old, nil).Topics[0].Partitions[0]
		require.Contains(t, [][2]int64{{0, 1}, {int64(kerr.RequestTimedOut.Code), -1}}, [2]int64{int64(stored.ErrorCode), stored.BaseOffset})
		late := kafkatest.Ask[*kmsg.ProduceResponse](old, nil).Topics[0].Partitions[0]
		require.Contains(t, []int16{kerr.RequestTimedOut.Code, kerr.NotLeaderForPartition.Code}, late.ErrorCode)
		requireStored(t, c, conn, sequenced(1, "b"), 1)
		requireStored(t, c, conn, sequenced(2, "c"), 3)
		require.Equal(t, []string{"a", "b", "other", "c"}, valuesOf(t, conn.Fetch("t", 0, 0)))
	})
}

// A topic is deleted and created again at another node, while its clients keep their connections.
func TestClientsOutliveTheirTopic(t *testing.T) {
	onThreeNodes(t, func(t *testing.T, c *kafkatest.Cluster) {
		producer, consumer := c.Conn(0), c.Conn(0)
		requireStored(t, c, producer, sequenced(0, "a", "b"), 0)
		requireStored(t, c, producer, sequenced(2, "c"), 2)
		require.Len(t, valuesOf(t, consumer.Fetch("t", 0, 0)), 3)

		admin := c.Conn(1)
		require.Zero(t, kafkatest.Ask[*kmsg.DeleteTopicsResponse](admin, &kmsg.DeleteTopicsRequest{Version: 5, TopicNames: []string{"t"}}).Topics[0].ErrorCode)
		_, err := producer.Produce("t", 0, sequenced(3, "d"))
		require.ErrorIs(t, err, kerr.UnknownTopicOrPartition)
		require.Zero(t, admin.CreateTopic("t", 2).ErrorCode)

		_, err = produceAt(c, producer, sequenced(3, "d"))
		require.ErrorIs(t, err, kerr.NotEnoughReplicas, "the new partition does not know the producer")
		requireStored(t, c, producer, sequenced(3, "d"), 0)
		requireStored(t, c, producer, sequenced(4, "e"), 1)
		require.Equal(t, kerr.OffsetOutOfRange.Code, consumer.Fetch("t", 0, 3).ErrorCode)
		require.Equal(t, []string{"d", "e"}, valuesOf(t, consumer.Fetch("t", 0, 0)))
	})
}

func TestDeadBrokerIsListedBriefly(t *testing.T) {
	inThreeZones(t, "bucket", func(t *testing.T, z *zoned) {
		z.Kill(2)
		z.AwaitBrokers()
		conn := z.Conn(1)
		m := metadata(conn, "t")
		require.Len(t, m.Brokers, 3)
		require.NotContains(t, m.Topics[0].Partitions[0].Replicas, z.replica)
		time.Sleep(9 * time.Second)
		require.Len(t, metadata(conn, "t").Brokers, 2)
	})
}
