package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

const (
	sessionTimeout   = 40 * time.Second
	rebalanceTimeout = time.Minute
)

// world is a cluster in fake time with the topic "t", which has two partitions.
type world struct {
	*testing.T
	*kafkatest.Cluster
}

// holdJobs is the configuration of the tests that count requests.
func holdJobs(c *node.Config) { c.Jobs = jobs.Held() }

func inWorld(t *testing.T, nodes int, configure func(*node.Config), test func(w *world), opts ...testcluster.Option) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{t, kafkatest.Start(t, nodes, func(c *node.Config) {
			if c.Cluster.MovesPerSecond = -1; configure != nil {
				configure(c)
			}
		}, opts...)}
		w.CreateTopic("t", 2)
		test(w)
	})
}

func shardLog(group string) string { return fmt.Sprintf("$groups/%02d", groups.ShardOf(group)) }

// coordinator asks the running nodes until one names a running node.
func (w *world) coordinator(group string) (at int) {
	w.Helper()
	w.Await("a coordinator", func() bool {
		conn := w.Conn(w.Up()[0])
		defer conn.Close()
		found := kafkatest.Ask[*kmsg.FindCoordinatorResponse](conn, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: group})
		for _, at = range w.Up() {
			if found.Host == w.Node(at).Name {
				return true
			}
		}
		return false
	})
	return at
}

// produce appends n records to partition 0 of "t".
func (w *world) produce(n int) {
	w.Helper()
	w.Await("a leader", func() bool {
		for _, i := range w.Up() {
			if _, err := w.Conn(i).Produce("t", 0, recordtest.Encode(0, recordtest.Values(make([]string, n)...)...)); err == nil {
				return true
			}
		}
		return false
	})
}

// member is a client of one group. It sends single requests, and repeats none.
type member struct {
	*kafkatest.Conn
	w          *world
	group, id  string
	instance   *string
	generation int32
	protocols  []string
	topics     []string
}

func (w *world) member(group string) *member {
	w.Helper()
	return &member{Conn: w.Conn(w.coordinator(group)), w: w, group: group, generation: -1, protocols: []string{"range"}, topics: []string{"t"}}
}

// at returns a copy of the member that talks to a node.
func (m *member) at(i int) *member {
	other := *m
	other.Conn = m.w.Conn(i)
	return &other
}

func (m *member) joinRequest() *kmsg.JoinGroupRequest {
	req := &kmsg.JoinGroupRequest{
		Version: 9, Group: m.group, MemberID: m.id, InstanceID: m.instance, ProtocolType: "consumer",
		SessionTimeoutMillis: int32(sessionTimeout.Milliseconds()), RebalanceTimeoutMillis: int32(rebalanceTimeout.Milliseconds()),
	}
	for _, name := range m.protocols {
		req.Protocols = append(req.Protocols, kmsg.JoinGroupRequestProtocol{Name: name, Metadata: (&kmsg.ConsumerMemberMetadata{Topics: m.topics}).AppendTo(nil)})
	}
	return req
}

func (m *member) tryJoin(req *kmsg.JoinGroupRequest) error {
	return kerr.ErrorForCode(kafkatest.Ask[*kmsg.JoinGroupResponse](m.Conn, req).ErrorCode)
}

// beginJoin returns once the coordinator has the join.
func (m *member) beginJoin() {
	m.w.Helper()
	if m.id == "" && m.instance == nil {
		first := kafkatest.Ask[*kmsg.JoinGroupResponse](m.Conn, m.joinRequest())
		require.Equal(m.w, kerr.MemberIDRequired, kerr.ErrorForCode(first.ErrorCode))
		m.id = first.MemberID
	}
	require.NoError(m.w, m.Send(m.joinRequest()))
	time.Sleep(10 * time.Millisecond)
}

func (m *member) endJoin() *kmsg.JoinGroupResponse {
	m.w.Helper()
	resp := kafkatest.Ask[*kmsg.JoinGroupResponse](m.Conn, nil)
	require.NoError(m.w, kerr.ErrorForCode(resp.ErrorCode))
	m.id, m.generation = resp.MemberID, resp.Generation
	return resp
}

// assignment is what settle gives to the member with that index.
func assignment(i int) []byte {
	return (&kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{int32(i)}}}}).AppendTo(nil)
}

func (m *member) syncRequest(all ...*member) *kmsg.SyncGroupRequest {
	req := &kmsg.SyncGroupRequest{Version: 5, Group: m.group, Generation: m.generation, MemberID: m.id, InstanceID: m.instance}
	for i, other := range all {
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: other.id, MemberAssignment: assignment(i)})
	}
	return req
}

func (m *member) sync(all ...*member) ([]byte, error) {
	resp := kafkatest.Ask[*kmsg.SyncGroupResponse](m.Conn, m.syncRequest(all...))
	return resp.MemberAssignment, kerr.ErrorForCode(resp.ErrorCode)
}

// join has the members join. New ones go first, so that the others find a rebalance.
func (w *world) join(all ...*member) (leader *kmsg.JoinGroupResponse) {
	w.Helper()
	for _, known := range []bool{false, true} {
		for _, m := range all {
			if m.generation >= 0 == known {
				m.beginJoin()
			}
		}
	}
	for _, m := range all {
		if resp := m.endJoin(); resp.LeaderID == m.id {
			leader = resp
		}
	}
	return leader
}

// settle does a whole rebalance.
func (w *world) settle(all ...*member) {
	w.Helper()
	require.Len(w, w.join(all...).Members, len(all))
	for _, m := range all {
		require.NoError(w, m.Send(m.syncRequest(all...)))
	}
	for i, m := range all {
		resp := kafkatest.Ask[*kmsg.SyncGroupResponse](m.Conn, nil)
		require.NoError(w, kerr.ErrorForCode(resp.ErrorCode))
		require.Equal(w, assignment(i), resp.MemberAssignment)
	}
}

func (m *member) heartbeat() error {
	req := &kmsg.HeartbeatRequest{Version: 4, Group: m.group, Generation: m.generation, MemberID: m.id, InstanceID: m.instance}
	return kerr.ErrorForCode(kafkatest.Ask[*kmsg.HeartbeatResponse](m.Conn, req).ErrorCode)
}

func (m *member) leave() {
	m.w.Helper()
	resp := kafkatest.Ask[*kmsg.LeaveGroupResponse](m.Conn, &kmsg.LeaveGroupRequest{Version: 2, Group: m.group, MemberID: m.id})
	require.NoError(m.w, kerr.ErrorForCode(resp.ErrorCode))
}

// commitRequest has an offset for each partition from 0 on.
func (m *member) commitRequest(topic, metadata string, offsets ...int64) *kmsg.OffsetCommitRequest {
	t := kmsg.OffsetCommitRequestTopic{Topic: topic}
	for i, offset := range offsets {
		t.Partitions = append(t.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: int32(i), Offset: offset, Metadata: &metadata})
	}
	return &kmsg.OffsetCommitRequest{Version: 8, Group: m.group, Generation: m.generation, MemberID: m.id, InstanceID: m.instance, Topics: []kmsg.OffsetCommitRequestTopic{t}}
}

// send returns the error of the request's last partition. A nil request only receives.
func (m *member) send(req kmsg.Request) error {
	all := kafkatest.Ask[*kmsg.OffsetCommitResponse](m.Conn, req).Topics[0].Partitions
	return kerr.ErrorForCode(all[len(all)-1].ErrorCode)
}

func (m *member) commit(offsets ...int64) error { return m.send(m.commitRequest("t", "", offsets...)) }

// committed returns all offsets of the group, by "topic/partition".
func (m *member) committed() map[string]int64 {
	m.w.Helper()
	resp := kafkatest.Ask[*kmsg.OffsetFetchResponse](m.Conn, &kmsg.OffsetFetchRequest{Version: 7, Group: m.group})
	require.NoError(m.w, kerr.ErrorForCode(resp.ErrorCode))
	all := map[string]int64{}
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			all[fmt.Sprintf("%s/%d", t.Topic, p.Partition)] = p.Offset
		}
	}
	return all
}

func (m *member) describe() kmsg.DescribeGroupsResponseGroup {
	return kafkatest.Ask[*kmsg.DescribeGroupsResponse](m.Conn, &kmsg.DescribeGroupsRequest{Version: 5, Groups: []string{m.group}}).Groups[0]
}

func (m *member) delete() error {
	return kerr.ErrorForCode(kafkatest.Ask[*kmsg.DeleteGroupsResponse](m.Conn, &kmsg.DeleteGroupsRequest{Version: 2, Groups: []string{m.group}}).Groups[0].ErrorCode)
}

// listed asks all nodes, as clients do.
func (w *world) listed(states ...string) (names []string) {
	w.Helper()
	for _, i := range w.Up() {
		resp := kafkatest.Ask[*kmsg.ListGroupsResponse](w.Conn(i), &kmsg.ListGroupsRequest{Version: 4, StatesFilter: states})
		require.NoError(w, kerr.ErrorForCode(resp.ErrorCode))
		for _, g := range resp.Groups {
			names = append(names, g.Group)
		}
	}
	return names
}
