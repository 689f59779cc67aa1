package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/node"
)

const shortSession = 6 * time.Second

// groupMember is the only member of the group "g", which reads the topic "t".
type groupMember struct {
	id         string
	generation int32
	heartbeat  kmsg.Request
}

func findGroupCoordinator(t *testing.T, conn *kafkatest.Conn) {
	require.Zero(t, kafkatest.Ask[*kmsg.FindCoordinatorResponse](conn, &kmsg.FindCoordinatorRequest{CoordinatorKey: "g"}).ErrorCode)
}

func joinClassic(t *testing.T, conn *kafkatest.Conn) groupMember {
	joined := kafkatest.Ask[*kmsg.JoinGroupResponse](conn, &kmsg.JoinGroupRequest{
		Group: "g", SessionTimeoutMillis: int32(shortSession.Milliseconds()), ProtocolType: "consumer", Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
	})
	require.Zero(t, joined.ErrorCode)
	synced := kafkatest.Ask[*kmsg.SyncGroupResponse](conn, &kmsg.SyncGroupRequest{Group: "g", Generation: joined.Generation, MemberID: joined.MemberID})
	require.Zero(t, synced.ErrorCode)
	return groupMember{joined.MemberID, joined.Generation, &kmsg.HeartbeatRequest{Group: "g", Generation: joined.Generation, MemberID: joined.MemberID}}
}

func joinIncremental(t *testing.T, conn *kafkatest.Conn) groupMember {
	joined := kafkatest.Ask[*kmsg.ConsumerGroupHeartbeatResponse](conn, &kmsg.ConsumerGroupHeartbeatRequest{
		Group: "g", MemberID: "a", SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	})
	require.Zero(t, joined.ErrorCode)
	return groupMember{"a", joined.MemberEpoch, &kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: "a", MemberEpoch: joined.MemberEpoch, RebalanceTimeoutMillis: -1}}
}

// commit has an offset for each partition from 0 on.
func (m groupMember) commit(offsets ...int64) *kmsg.OffsetCommitRequest {
	topic := kmsg.OffsetCommitRequestTopic{Topic: "t"}
	for i, offset := range offsets {
		topic.Partitions = append(topic.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(i), Offset: offset, LeaderEpoch: -1})
	}
	return &kmsg.OffsetCommitRequest{Version: 9, Group: "g", Generation: m.generation, MemberID: m.id, Topics: []kmsg.OffsetCommitRequestTopic{topic}}
}

// commitError returns the outcome of a commit. A nil request only receives.
func commitError(conn *kafkatest.Conn, req kmsg.Request) error {
	return kerr.ErrorForCode(kafkatest.Ask[*kmsg.OffsetCommitResponse](conn, req).Topics[0].Partitions[0].ErrorCode)
}

func receiveHeartbeat(conn *kafkatest.Conn) error {
	resp := kafkatest.Ask[kmsg.Response](conn, nil)
	if classic, ok := resp.(*kmsg.HeartbeatResponse); ok {
		return kerr.ErrorForCode(classic.ErrorCode)
	}
	return kerr.ErrorForCode(resp.(*kmsg.ConsumerGroupHeartbeatResponse).ErrorCode)
}

func TestHeartbeatsPassCommitsInAnOutage(t *testing.T) {
	change := func(c *node.Config) { c.Kafka.GroupSession, c.Kafka.GroupHeartbeat = shortSession, time.Second }
	for name, join := range map[string]func(*testing.T, *kafkatest.Conn) groupMember{"classic": joinClassic, "incremental": joinIncremental} {
		t.Run(name, func(t *testing.T) {
			onOneNode(t, 2, change, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
				findGroupCoordinator(t, conn)
				m := join(t, conn)
				require.NoError(t, commitError(conn, m.commit(1)))
				outage := c.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Hang: true})
				heartbeatBehind := func(commit kmsg.Request) (waited time.Duration) {
					time.Sleep(time.Second)
					began := time.Now()
					require.NoError(t, conn.Send(commit))
					require.NoError(t, conn.Send(m.heartbeat))
					require.Equal(t, kerr.CoordinatorLoadInProgress, commitError(conn, nil))
					require.NoError(t, receiveHeartbeat(conn))
					require.Less(t, time.Since(began), shortSession*2/3)
					return time.Since(began)
				}
				require.GreaterOrEqual(t, heartbeatBehind(m.commit(2, 2)), shortSession/2, "partition 1 must be recorded in the bucket first")
				var waited time.Duration
				for range 60 {
					waited += heartbeatBehind(m.commit(2))
				}
				require.Less(t, waited, 2*shortSession, "most commits fail at once")

				require.Positive(t, outage.Hits())
				outage.Release()
				outage.Remove()
				c.Await("a commit in the same generation", func() bool { return commitError(conn, m.commit(3)) == nil })
			})
		})
	}
}

func TestRepeatedCommitsShareOneRefresh(t *testing.T) {
	const partitions, refresh = 8, time.Minute
	configure := func(c *node.Config) {
		c.Kafka.GroupRetention = 168 * refresh
		c.Jobs = jobs.Held()
	}
	onOneNode(t, partitions, configure, func(t *testing.T, c *kafkatest.Cluster, conn *kafkatest.Conn) {
		findGroupCoordinator(t, conn)
		consumer, offsets := groupMember{generation: -1}, make([]int64, partitions)
		createsOf := func(commit kmsg.Request) int {
			before := c.Node(0).Faults.Count(blobtest.Create)
			require.NoError(t, commitError(conn, commit))
			return c.Node(0).Faults.Count(blobtest.Create) - before
		}
		for p := range offsets { // the partitions fall idle one by one
			offsets[p]++
			require.Positive(t, createsOf(consumer.commit(offsets...)))
			time.Sleep(5 * time.Second)
		}
		creates := 0
		for range 2 * refresh / (5 * time.Second) {
			creates += createsOf(consumer.commit(offsets...))
			time.Sleep(5 * time.Second)
		}
		require.Equal(t, 2, creates)

		other := consumer.commit(offsets...)
		other.Topics[0].Partitions[0].Metadata = new("changed")
		require.Equal(t, 1, createsOf(other))
		other.Topics[0].Partitions[0].LeaderEpoch = 7
		require.Equal(t, 1, createsOf(other))
		require.Zero(t, createsOf(other))
	})
}
