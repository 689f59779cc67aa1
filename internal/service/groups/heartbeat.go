package groups

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// The epochs with which a member joins and leaves.
const (
	epochJoin  = 0
	epochLeave = -1
	// EpochAway is that of a static member that has left, and means to come back.
	EpochAway = -2
)

// HeartbeatRequest is the only call of a member in the incremental protocol. A field that is nil or
// negative has not changed since its last call. Its slices belong to the service from the call on.
type HeartbeatRequest struct {
	Identity // Generation is the member's epoch
	Caller   Caller

	Client, Host            string
	Rebalance               time.Duration
	Rack, Assignor, Pattern *string
	Topics                  []string
	Owned                   []Partitions
}

// HeartbeatResponse is the answer to a HeartbeatRequest.
type HeartbeatResponse struct {
	Member   string
	Epoch    int32
	Assigned []Partitions // nil: as before
}

// Partitions are some partitions of one topic. Requests leave out Topic and TopicLog.
type Partitions struct {
	ID       topics.ID
	Topic    string
	TopicLog string // the name on which permissions are checked
	Numbers  []int32
}

func (r *HeartbeatRequest) check() error {
	switch joins := r.Generation == epochJoin; {
	case strings.TrimSpace(r.Group) == "":
		return fmt.Errorf("%w: it has no group id", ErrHeartbeat)
	case r.Generation < EpochAway:
		return fmt.Errorf("%w: the epoch is %d, want %d or more", ErrHeartbeat, r.Generation, EpochAway)
	case !joins && r.Member == "":
		return fmt.Errorf("%w: it has no member id", ErrHeartbeat)
	case joins && (r.Rebalance < 0 || r.Topics == nil && r.Pattern == nil || r.Owned == nil || len(r.Owned) > 0):
		return fmt.Errorf("%w: a join needs a rebalance timeout, topics or a pattern, and an empty list of partitions", ErrHeartbeat)
	case r.Assignor != nil && assignors[*r.Assignor] == nil:
		return fmt.Errorf("ServerAssignor %.100s %w: set group.remote.assignor to uniform or range", *r.Assignor, ErrAssignor)
	}
	return within("bytes of a member's id, group.instance.id or client.rack", max(len(r.Member), len(r.Instance), len(*cmp.Or(r.Rack, new("")))), nameBytesMax)
}

// beat is a request with its names looked up.
type beat struct {
	HeartbeatRequest
	owned   []fragment.LogID
	pattern string
	matched []string
	logs    logsVersion // that matched is from
}

type beatAnswer struct {
	member string
	state  *Consumer
	tell   bool // the member may not know its assignment
	stored func(context.Context) error
	err    error
}

// ConsumerHeartbeat joins or leaves an incremental group, or keeps a member in it and takes it
// towards its target. It waits for the bucket only if the member's state changes.
func (s *Service) ConsumerHeartbeat(ctx context.Context, r HeartbeatRequest) (resp HeartbeatResponse, _ error) {
	if err := r.check(); err != nil {
		return resp, err
	}
	c, err := s.coordinatorOf(ctx, r.Group)
	if err != nil {
		return resp, err
	}
	b := &beat{HeartbeatRequest: r}
	if err := c.resolve(ctx, b); err != nil {
		return resp, err
	}
	answer := make(chan beatAnswer, 1)
	refuse := func(err error) { answer <- beatAnswer{err: err} }
	handle := func(g *group) { answer <- g.heartbeat(b) }
	c.locked(func() { c.enter(r.Group, r.Generation == epochJoin, r.Caller, refuse, handle) })
	a, err := await(ctx, c, answer)
	if err := cmp.Or(err, a.err); err != nil {
		return resp, err
	}
	if err := a.stored(ctx); err != nil {
		return resp, err
	}
	resp.Member = a.member
	resp.Epoch = a.state.Epoch
	if a.tell {
		resp.Assigned, err = s.ByTopic(ctx, a.state.Assigned)
	}
	return resp, err
}

// resolve does the lookups of a heartbeat, which may wait and so must not hold mu.
func (c *coordinator) resolve(ctx context.Context, b *beat) (err error) {
	if b.Generation < epochJoin {
		return nil
	}
	if b.Owned != nil {
		b.owned = []fragment.LogID{}
	}
	for _, some := range b.Owned {
		t, err := c.service.cfg.Topics.FindID(ctx, some.ID)
		if errors.Is(err, api.ErrNotFound) {
			continue // it was deleted
		} else if err != nil {
			return err
		}
		for _, n := range some.Numbers {
			if n >= 0 && int(n) < len(t.Partitions) {
				b.owned = append(b.owned, t.Partitions[n].Log)
			}
		}
	}
	b.owned, b.Topics = setOf(b.owned), setOf(b.Topics)
	return c.match(ctx, b)
}

// ByTopic returns the partitions that logs are, without deleted ones. The result is not nil.
func (s *Service) ByTopic(ctx context.Context, logs []fragment.LogID) ([]Partitions, error) {
	all := []Partitions{}
	for _, some := range s.byName(logs) {
		t, err := s.cfg.Topics.Find(ctx, some.Topic)
		if err != nil && !errors.Is(err, api.ErrNotFound) {
			return nil, err
		}
		// The name may belong to a new topic by now.
		if n := int(some.Numbers[0]); err == nil && n < len(t.Partitions) && has(logs, t.Partitions[n].Log) {
			some.ID = t.ID
			all = append(all, some)
		}
	}
	return all, nil
}

// byName is ByTopic without the ids. It does not wait.
func (s *Service) byName(logs []fragment.LogID) (all []Partitions) {
	offsets, at := make([]Offset, len(logs)), map[string]int{}
	for i, log := range logs {
		offsets[i].Log = log
	}
	for _, c := range s.named(offsets) {
		if _, known := at[c.Topic]; !known {
			at[c.Topic], all = len(all), append(all, Partitions{Topic: c.Topic, TopicLog: c.TopicLog})
		}
		some := &all[at[c.Topic]]
		some.Numbers = append(some.Numbers, c.Partition)
	}
	return all
}

func (g *group) heartbeat(b *beat) beatAnswer {
	m, err := g.sender(b)
	if err != nil {
		return beatAnswer{err: err}
	} else if b.Generation < epochJoin {
		return g.leave(m, b.Generation)
	}
	as := g.applied(m, b)
	differs, changed := m == nil || !reflect.DeepEqual(as, m.Member), false
	if differs {
		if err := g.roomFor(as, m, b.Caller.Creator()); err != nil {
			return beatAnswer{err: err}
		}
		if changed = !g.incremental; changed {
			g.upgrade()
			as = g.applied(m, b)
		}
		g.follow(&as)
		var subscribed bool
		m, subscribed = g.enroll(m, as)
		changed = changed || subscribed
	}
	g.heard(m)
	m.logs = b.logs
	g.retarget(changed)
	before, owned := m.Consumer, b.owned
	if b.Generation != epochJoin && b.Generation != before.Epoch {
		owned = nil // it has missed a response, so this confirms no revocation
	}
	g.reconcile(m, b.Generation, owned)
	// A client sends all fields after any error.
	full := b.Rebalance >= 0 && (b.Topics != nil || b.Pattern != nil) && b.Owned != nil
	tell := full || b.Generation != before.Epoch || !slices.Equal(before.Assigned, m.Consumer.Assigned)
	return beatAnswer{member: m.ID, state: m.Consumer, tell: tell, stored: g.saveFor(m, changed)}
}

// sender returns the member that a heartbeat is from, or whose place it takes; nil for a new one.
func (g *group) sender(b *beat) (*member, error) {
	if b.Generation == epochJoin {
		b.Member = cmp.Or(b.Member, rand.Text())
		same, static := g.members[b.Member], g.instances[b.Instance]
		switch {
		case same != nil && same.Instance != b.Instance:
			return nil, fmt.Errorf("%w: member %q has joined with the group.instance.id %q", ErrHeartbeat, same.ID, same.Instance)
		case same == nil && static != nil && !static.Classic() && !static.Consumer.Away:
			return nil, fmt.Errorf("%w: %q belongs to a member at %s, until that leaves or its session ends", ErrInstanceInUse, b.Instance, static.Host)
		}
		return cmp.Or(same, static), g.upgradable()
	}
	m, err := g.member(b.Member, b.Instance)
	if err != nil {
		return nil, err
	}
	if m.Classic() {
		return nil, ErrUnknownMember
	}
	leaves := b.Generation < epochJoin
	if !leaves && !g.acceptsEpoch(m, b) {
		return nil, fmt.Errorf("%w: it has sent %d, and the group has %d", ErrFencedEpoch, b.Generation, m.Consumer.Epoch)
	}
	return m, nil
}

// acceptsEpoch reports whether a member may send the epoch of a heartbeat. After a lost response it
// sends an earlier one, and must then claim only partitions that are still its own.
func (g *group) acceptsEpoch(m *member, b *beat) bool {
	c := m.Consumer
	if !c.epochInRange(c.OldestHeartbeatEpoch, b.Generation) {
		return false
	}
	foreign := func(log fragment.LogID) bool { return g.owners[log] != m }
	return b.Generation == c.Epoch || !slices.ContainsFunc(b.owned, foreign)
}

// applied returns a member with the fields of its heartbeat. m is nil for a new one.
func (g *group) applied(m *member, b *beat) Member {
	as := Member{ID: b.Member, Instance: b.Instance, Client: clientName(b.Client), Host: b.Host, Consumer: m.successor()}
	if b.Generation != epochJoin {
		as = m.Member
		as.Consumer = new(*m.Consumer)
	}
	as.Session = g.c.service.cfg.Session
	if b.Rebalance >= 0 {
		as.Rebalance = cmp.Or(b.Rebalance, as.Session)
	}
	c := as.Consumer
	if b.Rack != nil {
		c.Rack = *b.Rack
	}
	if b.Assignor != nil {
		c.Assignor = *b.Assignor
	}
	c.Pattern = b.pattern
	c.Matched = b.matched
	if b.Topics != nil {
		c.Topics = append([]string(nil), b.Topics...)
	}
	return as
}

// successor returns what a join keeps of a member, which may be nil: its epochs and partitions.
func (m *member) successor() *Consumer {
	if m == nil || m.Consumer == nil {
		return &Consumer{}
	}
	c := m.Consumer
	return &Consumer{Epoch: c.Epoch, OldestHeartbeatEpoch: c.OldestHeartbeatEpoch, OldestCommitEpoch: c.OldestCommitEpoch, Target: c.Target, Assigned: c.Assigned, Revoking: c.Revoking}
}

func (g *group) leave(m *member, epoch int32) beatAnswer {
	if epoch == EpochAway && m.Instance != "" {
		m.deadline.stop()
		g.change(m, func(c *Consumer) { c.Away, c.Revoking = true, nil })
		g.heard(m)
	} else {
		g.remove(m)
		g.retarget(true)
		epoch = epochLeave
	}
	return beatAnswer{member: m.ID, state: &Consumer{Epoch: epoch}, stored: g.saveFor(m, false)}
}
