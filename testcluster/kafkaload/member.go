package kafkaload

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The group's protocol: an assignment has one byte for each partition.
const (
	groupName = "load"
	protocol  = "bytes"
)

var (
	noCoordinator = []*kerr.Error{kerr.NotCoordinator, kerr.CoordinatorNotAvailable, kerr.CoordinatorLoadInProgress, kerr.RequestTimedOut}
	mustRejoin    = []*kerr.Error{kerr.RebalanceInProgress, kerr.IllegalGeneration, kerr.UnknownMemberID, kerr.MemberIDRequired}
)

// member is one life of a member of the group.
type member struct {
	*client
	coordinator string // empty: not known
	id          string
	generation  int32
	unanswered  bool // a heartbeat under this id may arrive late, and get the member fenced
	topicID     [16]byte
	positions   map[int32]*position // of its partitions; nil: it must join
}

type position struct {
	since           int32 // the generation in which the member got the partition
	known           bool
	next, committed int64
}

// beMember processes records in the group. It keeps its generation when the coordinator changes.
func (c *client) beMember() error {
	m := &member{client: c}
	for pause := c.Backoff; c.rest(pause); {
		err := m.step()
		switch pause = max(c.Backoff, c.Pause/4); {
		case err == nil:
			pause = c.Pause
		case is(err, kerr.UnknownMemberID), m.unanswered && is(err, kerr.FencedMemberEpoch):
			m.id, m.positions = "", nil
		case is(err, mustRejoin...):
			m.positions = nil
		case excused(err, noCoordinator...):
			m.coordinator = ""
		default:
			return fmt.Errorf("%q in generation %d at %s: %w", m.id, m.generation, m.coordinator, err)
		}
	}
	return nil
}

func (m *member) step() error {
	if err := m.findCoordinator(); err != nil {
		return err
	}
	if m.positions == nil && !m.Incremental {
		if err := m.join(); err != nil {
			return err
		}
	}
	for _, p := range slices.Sorted(maps.Keys(m.positions)) {
		if err := m.work(p, m.positions[p]); err != nil && !is(err, kerr.StaleMemberEpoch) {
			return err
		}
	}
	if err := m.heartbeat(); err != nil {
		return err
	}
	// About once in five sessions it leaves, or stalls until it is expelled and then tries to commit.
	if m.producing.Err() != nil || m.rnd.Int64N(int64(5*m.Session)) > int64(m.Pause) {
		return nil
	}
	if m.rnd.IntN(2) == 0 {
		m.sleep(m.producing, 2*m.Session)
		return nil
	}
	var leave kmsg.Request = &kmsg.LeaveGroupRequest{Version: 2, Group: groupName, MemberID: m.id}
	if m.Incremental {
		leave = &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: groupName, MemberID: m.id, MemberEpoch: -1}
	}
	_, err := ask[kmsg.Response](m.client, m.coordinator, leave)
	m.id, m.positions = "", nil
	return err
}

func (m *member) heartbeat() error {
	if m.Incremental {
		return m.reconcile()
	}
	resp, err := ask[*kmsg.HeartbeatResponse](m.client, m.coordinator, &kmsg.HeartbeatRequest{Version: 4, Group: groupName, Generation: m.generation, MemberID: m.id})
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return fmt.Errorf("heartbeat: %w", err)
	}
	return nil
}

func (m *member) findCoordinator() (err error) {
	if m.coordinator == "" {
		m.coordinator, err = m.coordinatorOf(groupName, 0)
	}
	return err
}

func (m *member) join() error {
	session, patience := int32(m.Session.Milliseconds()), m.Session+m.Timeout
	joined, err := askWithin[*kmsg.JoinGroupResponse](m.client, m.coordinator, patience, &kmsg.JoinGroupRequest{
		Version: 9, Group: groupName, SessionTimeoutMillis: session, RebalanceTimeoutMillis: session, MemberID: m.id,
		ProtocolType: protocol, Protocols: []kmsg.JoinGroupRequestProtocol{{Name: protocol}},
	})
	if err != nil {
		return err
	}
	if err = kerr.ErrorForCode(joined.ErrorCode); is(err, kerr.MemberIDRequired) && m.id == "" && joined.MemberID != "" {
		m.id = joined.MemberID
		return m.join()
	} else if err != nil {
		return fmt.Errorf("join: %w", err)
	}
	m.id, m.generation = joined.MemberID, joined.Generation
	req := &kmsg.SyncGroupRequest{Version: 4, Group: groupName, Generation: m.generation, MemberID: m.id}
	for _, other := range joined.Members {
		req.GroupAssignment = append(req.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: other.MemberID})
	}
	if n := len(req.GroupAssignment); n > 0 {
		// A random assignment, so that two of them for one generation would differ.
		for i, p := range m.rnd.Perm(m.Partitions) {
			a := &req.GroupAssignment[i%n]
			a.MemberAssignment = append(a.MemberAssignment, byte(p))
		}
	}
	synced, err := askWithin[*kmsg.SyncGroupResponse](m.client, m.coordinator, patience, req)
	if err != nil {
		return err
	}
	if err := kerr.ErrorForCode(synced.ErrorCode); err != nil {
		return fmt.Errorf("sync: %w", err)
	}
	m.positions = make(map[int32]*position)
	for _, p := range synced.MemberAssignment {
		m.positions[int32(p)] = &position{since: m.generation}
	}
	return m.group.own(m.generation, m.id, synced.MemberAssignment)
}

// work processes some records of a partition, and commits.
func (m *member) work(partition int32, at *position) error {
	if !at.known || m.rnd.IntN(4) == 0 {
		offset, err := m.committed(partition)
		if err != nil {
			return err
		} else if !at.known {
			*at = position{since: at.since, known: true, next: offset, committed: -1}
		}
	}
	next, err := m.fetch(partition, at.next, 0)
	if !excused(err, kerr.NotLeaderForPartition) {
		return err
	}
	if err := m.group.process(partition, at.next, next); err != nil {
		return err
	}
	if at.next = next; at.committed == next {
		return nil
	}
	c := m.group.begin(partition, at.since, next)
	resp, err := ask[*kmsg.OffsetCommitResponse](m.client, m.coordinator, &kmsg.OffsetCommitRequest{
		Version: 9, Group: groupName, Generation: m.generation, MemberID: m.id,
		Topics: []kmsg.OffsetCommitRequestTopic{{Topic: m.topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{
			{Partition: partition, Offset: next, LeaderEpoch: -1, Metadata: new(strconv.Itoa(c.number))},
		}}},
	})
	if err != nil {
		return err
	}
	switch err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode); {
	case err == nil:
		at.committed = next
		m.count(Commits, 1)
		return m.group.accept(c)
	case is(err, mustRejoin...), is(err, kerr.StaleMemberEpoch):
		m.count(Refusals, 1)
		m.group.refuse(c)
	}
	return fmt.Errorf("commit: %w", err)
}

// committed fetches and checks the group's offset.
func (m *member) committed(partition int32) (int64, error) {
	before := m.group.answered(partition)
	resp, err := ask[*kmsg.OffsetFetchResponse](m.client, m.coordinator, &kmsg.OffsetFetchRequest{
		Version: 7, Group: groupName, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: m.topic, Partitions: []int32{partition}}},
	})
	if err != nil {
		return 0, err
	}
	if err = kerr.ErrorForCode(resp.ErrorCode); err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
	}
	if err != nil {
		return 0, fmt.Errorf("fetch the offset: %w", err)
	}
	p, number := resp.Topics[0].Partitions[0], 0
	if p.Offset >= 0 && p.Metadata != nil {
		if number, err = strconv.Atoi(*p.Metadata); err != nil {
			return 0, fmt.Errorf("the metadata of offset %d: %w", p.Offset, err)
		}
	}
	return max(p.Offset, 0), m.group.fetched(partition, before, number, max(p.Offset, 0))
}

// checkGroup reads the group's offsets once more, after its members have ended.
func (r *Running) checkGroup(ctx context.Context) error {
	m := &member{client: r.newClient(ctx)}
	defer m.close()
	for p := int32(0); int(p) < r.Partitions; {
		err := m.findCoordinator()
		if err == nil {
			_, err = m.committed(p)
		}
		if err == nil {
			p++
		} else if m.coordinator = ""; !excused(err, noCoordinator...) || !m.sleep(ctx, r.Backoff) {
			return fmt.Errorf("the group's last offsets: %w", err)
		}
	}
	return nil
}
