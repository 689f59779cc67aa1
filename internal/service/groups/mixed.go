package groups

import (
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/topics"
)

// A group changes its protocol while its members restart one by one. It turns incremental with the
// first such member, and classic again after the last. In between, the coordinator also assigns for
// the classic members: a join says what the member holds, and a sync fetches its assignment.

// Classic reports whether the member speaks the classic protocol.
func (m *Member) Classic() bool { return len(m.Protocols) > 0 }

// upgradable returns ErrClassicOnly if the coordinator cannot take over from the members' assignor.
func (g *group) upgradable() error {
	for _, m := range g.members {
		if g.protocolType != ConsumerType || hasUserData(m.Assignment) {
			return fmt.Errorf("%w: the members of group %q have the protocol type %q and an assignor with data of its own", ErrClassicOnly, g.name, g.protocolType)
		}
	}
	return nil
}

// logsIn returns the partitions that read finds in a classic message. The result is not nil.
func (s *Service) logsIn(read func([]byte, func(string, int32)), message []byte) []fragment.LogID {
	logs, known := []fragment.LogID{}, map[string][]fragment.LogID{}
	read(message, func(topic string, n int32) {
		if _, ok := known[topic]; !ok {
			known[topic] = s.partitionsOf(topic)
		}
		if n >= 0 && int(n) < len(known[topic]) {
			logs = append(logs, known[topic][n])
		}
	})
	return setOf(logs)
}

// upgrade makes a classic group incremental. A new generation must follow.
func (g *group) upgrade() {
	g.deadline.stop()
	g.delay.stop()
	g.incremental = true
	g.protocolType = ConsumerType
	g.leader = ""
	claim := func(m *member, logs []fragment.LogID) {
		free := filter(logs, func(log fragment.LogID) bool { return g.owners[log] == nil })
		g.change(m, func(c *Consumer) {
			c.Assigned = setOf(append(free, c.Assigned...))
			c.Target = c.Assigned
		})
	}
	all := g.ordered()
	for _, m := range all {
		g.answerJoin(m, joinAnswer{err: ErrRebalancing})
		g.answerSync(m, syncAnswer{err: ErrRebalancing})
		as := m.Member
		as.Consumer = &Consumer{Epoch: g.generation, OldestHeartbeatEpoch: g.generation, OldestCommitEpoch: g.generation, Topics: setOf(subscribed(m.Protocols[0].Metadata))}
		g.update(m, as)
		claim(m, g.c.service.logsIn(assigned, m.Assignment))
		g.assign(m, nil)
	}
	// In a cooperative rebalance, a member still holds partitions that no assignment names.
	for _, m := range all {
		claim(m, g.c.service.logsIn(held, m.Protocols[0].Metadata))
	}
}

// downgrade makes a group classic if it has only classic members, and all have reached its
// generation. So none is refused for an older one. The rebalance gives the group a leader.
func (g *group) downgrade() bool {
	for _, m := range g.members {
		if !m.Classic() || !m.synced || !m.Consumer.reached(g.generation) || g.storing > 0 {
			return false
		}
	}
	for _, m := range g.ordered() {
		m.deadline.stop()
		g.assign(m, g.encodeAssignment(m))
		as := m.Member
		as.Consumer, m.written = nil, nil
		g.update(m, as)
	}
	g.incremental, g.protocol = false, g.vote()
	g.rebalance()
	return true
}

func (g *group) encodeAssignment(m *member) []byte {
	a := kmsg.ConsumerMemberAssignment{UserData: []byte{}}
	for _, some := range g.c.service.byName(m.Consumer.Assigned) {
		a.Topics = append(a.Topics, kmsg.ConsumerMemberAssignmentTopic{Topic: some.Topic, Partitions: some.Numbers})
	}
	return a.AppendTo(nil)
}

// joinMixed answers a classic join without waiting for other members. old is nil for a new member.
func (g *group) joinMixed(old *member, as Member, caller Caller) joinAnswer {
	protocol := as.Protocols[0]
	as.Consumer = old.successor()
	as.Consumer.Topics = filter(setOf(subscribed(protocol.Metadata)), func(topic string) bool {
		log, err := topics.LogName(topic)
		return err == nil && caller.Sees(log) // Metadata tells the client why it gets nothing of the others
	})
	g.uninvite(as.ID)
	m, changed := g.enroll(old, as)
	g.heard(m)
	g.retarget(changed)
	m.deadline.stop()
	g.reconcile(m, epochJoin, g.c.service.logsIn(held, protocol.Metadata))
	m.synced = false
	g.startRebalanceTimeout(m)
	joined := Joined{ID: m.ID, Generation: Generation{Number: m.Consumer.Epoch, ProtocolType: ConsumerType, Protocol: protocol.Name}}
	return joinAnswer{Joined: joined, stored: g.saveFor(m, changed)}
}

// syncMixed gives a classic member its assignment, or has it join again.
func (g *group) syncMixed(m *member) syncAnswer {
	revoking := len(m.Consumer.Revoking) > 0
	behind := m.Consumer.Epoch != g.generation && !revoking
	saved := m.written == nil || m.written.ended && m.written.refusal == nil
	if behind || !saved {
		g.startRebalanceTimeout(m)
		return syncAnswer{err: ErrRebalancing}
	}
	m.synced = true
	if !revoking {
		m.deadline.stop()
	}
	return syncAnswer{Synced: Synced{ConsumerType, m.Protocols[0].Name, g.encodeAssignment(m)}}
}

// heartbeatMixed has a classic member join again if that would take it further.
func (g *group) heartbeatMixed(m *member) error {
	g.retarget(false)
	g.save()
	c := m.Consumer
	waits := c.Epoch == g.generation && slices.ContainsFunc(c.Target, func(log fragment.LogID) bool { return g.owners[log] != nil && g.owners[log] != m })
	if !c.reached(g.generation) && !waits {
		g.startRebalanceTimeout(m)
		return ErrRebalancing
	} else if g.downgrade() {
		return ErrRebalancing
	}
	return nil
}
