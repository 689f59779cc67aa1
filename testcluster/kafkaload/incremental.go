package kafkaload

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// reconcile is a heartbeat of KIP-848. The member stops reading a revoked partition at once, and
// confirms that with its next heartbeat.
func (m *member) reconcile() error {
	req := &kmsg.ConsumerGroupHeartbeatRequest{
		Version: 1, Group: groupName, RebalanceTimeoutMillis: int32(m.Session.Milliseconds()),
		SubscribedTopicNames: []string{m.topic}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
	if m.id == "" {
		m.id = fmt.Sprintf("%x", m.rnd.Uint64())
		m.generation = 0
		m.unanswered = false
	}
	req.MemberID = m.id
	req.MemberEpoch = m.generation
	if len(m.positions) > 0 {
		req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: m.topicID, Partitions: slices.Sorted(maps.Keys(m.positions))})
	}
	resp, err := ask[*kmsg.ConsumerGroupHeartbeatResponse](m.client, m.coordinator, req)
	if err != nil {
		m.unanswered = true
		return err
	}
	if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
		return fmt.Errorf("heartbeat: %w", err)
	} else if resp.Assignment == nil || resp.MemberEpoch < m.generation {
		return fmt.Errorf("the answer to a full heartbeat has no assignment, or an older epoch: %+v", *resp)
	}
	before := m.positions
	m.generation = resp.MemberEpoch
	m.positions = make(map[int32]*position)
	var owned []byte
	for _, t := range resp.Assignment.Topics {
		for _, p := range t.Partitions {
			m.topicID = t.TopicID
			m.positions[p] = cmp.Or(before[p], &position{since: m.generation})
			owned = append(owned, byte(p))
		}
	}
	return m.group.own(m.generation, m.id, owned)
}
