package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/testcluster"
)

func TestChangedGrantsReachWaitingRequests(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, root *kafkatest.Conn) {
		findGroupCoordinator(t, root)
		joinClassic(t, root) // it never joins again, so the next member waits
		reader, member := loginAs(t, c, "app", wpd.TokenConfig{Allow: []string{"read:t", "group:g"}}), c.Conn(0)
		poll := kafkatest.FetchRequest("t", 0, 0)
		poll.MaxWaitMillis = 300_000
		require.NoError(t, reader.Send(poll))
		require.NoError(t, member.Send(&kmsg.JoinGroupRequest{
			Group: "g", SessionTimeoutMillis: 60_000, ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}))
		time.Sleep(time.Second)
		_, err := c.Client().SetToken(t.Context(), "app", wpd.TokenChange{Allow: []string{"append:t"}, IfVersion: 1})
		require.NoError(t, err)
		began := time.Now()
		require.Equal(t, kerr.GroupAuthorizationFailed.Code, kafkatest.Ask[*kmsg.JoinGroupResponse](member, nil).ErrorCode)
		require.Empty(t, valuesOf(t, kafkatest.Ask[*kmsg.FetchResponse](reader, nil).Topics[0].Partitions[0]))
		require.Less(t, time.Since(began), time.Second)
		require.Equal(t, kerr.TopicAuthorizationFailed.Code, reader.Fetch("t", 0, 0).ErrorCode)
		produce(t, reader, 0, batchOf("the connection goes on"))
	}, testcluster.WithSecurity())
}

func TestAMemberLosesItsGroupAtTheNextHeartbeat(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, root *kafkatest.Conn) {
		findGroupCoordinator(t, root)
		conn := loginAs(t, c, "app", wpd.TokenConfig{Allow: []string{"read:t", "group:g"}})
		member := joinClassic(t, conn)
		heartbeat := &kmsg.HeartbeatRequest{Group: "g", Generation: member.generation, MemberID: member.id}
		require.Zero(t, kafkatest.Ask[*kmsg.HeartbeatResponse](conn, heartbeat).ErrorCode)
		_, err := c.Client().SetToken(t.Context(), "app", wpd.TokenChange{Remove: []string{"group:g"}})
		require.NoError(t, err)
		time.Sleep(time.Second)
		require.Equal(t, kerr.GroupAuthorizationFailed.Code, kafkatest.Ask[*kmsg.HeartbeatResponse](conn, heartbeat).ErrorCode)
	}, testcluster.WithSecurity())
}

func TestAMonitorLooksUpOffsetsByTime(t *testing.T) {
	onOneNode(t, 1, nil, func(t *testing.T, c *kafkatest.Cluster, root *kafkatest.Conn) {
		produce(t, root, 0, batchOf("a"))
		monitor := loginAs(t, c, "monitor", wpd.TokenConfig{Allow: []string{"describe:*"}})
		for _, at := range []int64{0, largestTimestamp} {
			found := monitor.Offset("t", 0, at)
			require.Zero(t, found.ErrorCode)
			require.Equal(t, root.Offset("t", 0, at), found)
		}
	}, testcluster.WithSecurity())
}
