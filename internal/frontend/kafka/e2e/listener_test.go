package e2e

import (
	"crypto/tls"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// listenOutside gives a node the listener "outside" at port 9094, which it advertises as NODE.example:PORT.
func listenOutside(c *node.Config, port int) {
	c.Kafka.Listeners = "OUTSIDE=" + c.Name + ":9094"
	c.Kafka.AdvertiseListeners = fmt.Sprintf("outside=%s.example:%d", c.Name, port)
}

func connectOutside(t *testing.T, c *kafkatest.Cluster, i int) *kafkatest.Conn {
	conn, err := c.ConnectAt(c.Node(i).Name + ":9094")
	require.NoError(t, err)
	return conn
}

// brokersAt returns the addresses that Metadata names, by broker.
func brokersAt(conn *kafkatest.Conn) map[int32]string {
	all := make(map[int32]string)
	for _, b := range metadata(conn).Brokers {
		all[b.NodeID] = fmt.Sprintf("%s:%d", b.Host, b.Port)
	}
	return all
}

// brokerID returns the id of node i.
func brokerID(c *kafkatest.Cluster, i int) int32 { return metadata(c.Conn(i)).ControllerID }

func outsideStatus(t *testing.T, c *kafkatest.Cluster, i int) *adminv1.Listener {
	status, err := c.Node(i).Node().Status(t.Context())
	require.NoError(t, err)
	last := status.GetListeners()[len(status.GetListeners())-1]
	require.Equal(t, "kafka/outside", last.GetName())
	return last
}

func coordinatorOf(conn *kafkatest.Conn, kind int8, key string) kmsg.FindCoordinatorResponseCoordinator {
	req := &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorType: kind, CoordinatorKeys: []string{key}}
	return kafkatest.Ask[*kmsg.FindCoordinatorResponse](conn, req).Coordinators[0]
}

// leadAt makes node i the leader of the only partition of topic t.
func leadAt(t *testing.T, c *kafkatest.Cluster, i int) {
	id, conn := brokerID(c, i), c.Conn(i)
	replicas := metadata(conn, "t").Topics[0].Partitions[0].Replicas
	replicas[0] = id
	require.NoError(t, reassign(conn, replicas))
	c.Await("an append at the leader", func() bool {
		_, err := conn.Produce("t", 0, recordtest.Encode(0, recordtest.Values("x")...))
		return err == nil
	})
}

func TestClientsAreToldTheirListener(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ports := map[string]int{"n1": 1, "n2": 2, "n3": 3} // 0: the node lacks the listener
		c := kafkatest.Start(t, 3, func(c *node.Config) {
			if ports[c.Name] != 0 {
				listenOutside(c, ports[c.Name])
			}
		})
		n1, n2, n3 := brokerID(c, 0), brokerID(c, 1), brokerID(c, 2)
		inside, outside := c.Conn(0), connectOutside(t, c, 0)
		for conn, want := range map[*kafkatest.Conn]map[int32]string{
			inside:  {n1: "n1:9092", n2: "n2:9092", n3: "n3:9092"},
			outside: {n1: "n1.example:1", n2: "n2.example:2", n3: "n3.example:3"},
		} {
			require.Equal(t, want, brokersAt(conn))
			described := kafkatest.Ask[*kmsg.DescribeClusterResponse](conn, &kmsg.DescribeClusterRequest{}).Brokers
			require.Len(t, described, 3)
			for _, b := range described {
				require.Equal(t, want[b.NodeID], fmt.Sprintf("%s:%d", b.Host, b.Port))
			}
			for kind := range int8(2) {
				b := coordinatorOf(conn, kind, "x")
				require.Equal(t, want[b.NodeID], fmt.Sprintf("%s:%d", b.Host, b.Port))
			}
		}
		require.Empty(t, outsideStatus(t, c, 0).GetProblem())

		// One node comes back at another address, and one without the listener.
		ports["n2"], ports["n3"] = 22, 0
		for _, i := range []int{1, 2} {
			c.Stop(i)
			c.Start(i)
			c.AwaitBrokers()
		}
		c.Await("the old address to go", func() bool { return len(brokersAt(outside)) == 2 })
		require.Equal(t, map[int32]string{n1: "n1.example:1", n2: "n2.example:22"}, brokersAt(outside))
		require.Contains(t, outsideStatus(t, c, 0).GetProblem(), "without this listener: n3")

		c.CreateTopic("t", 1)
		leadAt(t, c, 2)
		c.Await("the new leader", func() bool { return metadata(inside, "t").Topics[0].Partitions[0].Leader == n3 })
		p := metadata(outside, "t").Topics[0].Partitions[0]
		require.Equal(t, []any{kerr.ListenerNotFound.Code, int32(-1), 3}, []any{p.ErrorCode, p.Leader, len(p.Replicas)})
		old := kafkatest.Ask[*kmsg.MetadataResponse](outside, &kmsg.MetadataRequest{Version: 5})
		require.Equal(t, kerr.LeaderNotAvailable.Code, old.Topics[0].Partitions[0].ErrorCode)
	})
}

func TestEveryListenerNeedsALogin(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := kafkatest.Start(t, 1, func(c *node.Config) {
			c.Kafka.Listeners = "secure=n1:9093,plain=n1:9094"
			c.Kafka.PlaintextListeners = "plain"
		}, testcluster.WithSecurity())
		withTLS, token := c.TLS, c.Token
		served := func(addr string, config *tls.Config, token string) bool {
			c.TLS, c.Token = config, token
			conn, err := c.ConnectAt(addr)
			if err == nil {
				_, err = conn.Do(&kmsg.MetadataRequest{Version: 12})
			}
			return err == nil
		}
		for _, addr := range []string{"n1:9092", "n1:9093", "n1:9094"} {
			require.True(t, served(addr, withTLS, token), addr)
			require.Equal(t, strings.HasSuffix(addr, "9094"), served(addr, nil, token), addr)
			require.False(t, served(addr, withTLS, ""), addr)
			require.False(t, served(addr, nil, ""), addr)
		}
	})
}

func TestJournalsThatLackAMemberAreUnderReplicated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := kafkatest.Start(t, 3, func(c *node.Config) { c.Cluster.Zone = "zone-" + c.Name })
		n1, n2, n3 := brokerID(c, 0), brokerID(c, 1), brokerID(c, 2)
		conn := c.Conn(0)
		c.CreateTopic("t", 1, "wpd.durability", "journal")
		c.CreateTopic("bucket", 1)
		_, err := c.Client().Create(t.Context(), "no-factor", wpd.LogConfig{})
		require.NoError(t, err)
		leadAt(t, c, 0)
		partition := func(topic string) kmsg.MetadataResponseTopicPartition {
			return metadata(conn, topic).Topics[0].Partitions[0]
		}
		require.Len(t, partition("t").ISR, 3)

		c.Kill(2)
		c.Await("an under-replicated partition", func() bool { return len(partition("t").ISR) < 3 })
		p := partition("t")
		require.Zero(t, p.ErrorCode)
		require.Equal(t, [][]int32{{n1, n2, n3}, {n1, n2}, {n3}}, [][]int32{p.Replicas, p.ISR, p.OfflineReplicas})
		page := &kmsg.DescribeTopicPartitionsRequest{Topics: []kmsg.DescribeTopicPartitionsRequestTopic{{Topic: "t"}}}
		paged := kafkatest.Ask[*kmsg.DescribeTopicPartitionsResponse](conn, page).Topics[0].Partitions[0]
		require.Equal(t, [][]int32{p.ISR, p.OfflineReplicas}, [][]int32{paged.ISR, paged.OfflineReplicas})
		for _, topic := range []string{"bucket", "no-factor"} {
			require.Len(t, partition(topic).Replicas, 3, "tools would read another factor of %s", topic)
			require.Len(t, partition(topic).ISR, 3, topic)
		}
		require.NoError(t, reassign(conn, p.Replicas), "a tool sends back what it has read")
		require.ErrorIs(t, reassign(conn, []int32{n3, n1, n2}), kerr.InvalidReplicaAssignment)

		c.Start(2)
		c.Await("all replicas in sync", func() bool { return len(partition("t").ISR) == 3 })
		require.Empty(t, partition("t").OfflineReplicas)
	})
}
