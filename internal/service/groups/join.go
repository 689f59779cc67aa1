package groups

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// JoinRequest asks to take part in a group's next generation.
type JoinRequest struct {
	Group        string
	Caller       Caller
	ProtocolType string
	// Member has no ID at first. Its slices belong to the service from the call on.
	Member Member
	// TwoSteps says that the client understands ErrMemberIDRequired.
	TwoSteps bool
	// CanSkip says that the client understands Joined.SkipAssignment.
	CanSkip bool
}

// Joined is the answer to a join. Only the leader gets Members.
type Joined struct {
	Generation
	ID             string // also with ErrMemberIDRequired
	SkipAssignment bool   // the leader is back, and the assignments stay
}

type joinAnswer struct {
	Joined
	err    error
	stored func(context.Context) error // if set, the answer waits for it
}

// Metadata returns what the member tells a protocol.
func (m *Member) Metadata(protocol string) []byte {
	for _, p := range m.Protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

func (r *JoinRequest) check() error {
	m := &r.Member
	switch {
	case m.Session < sessionMin || m.Session > sessionMax:
		return fmt.Errorf("%w of %v: want %v to %v", ErrSession, m.Session, sessionMin, sessionMax)
	case r.ProtocolType == "" || len(m.Protocols) == 0:
		return fmt.Errorf("%w: it names no protocol, or no protocol type", ErrProtocol)
	}
	longest := max(len(r.ProtocolType), len(m.Instance))
	for _, p := range m.Protocols {
		longest = max(longest, len(p.Name))
	}
	return cmp.Or(
		within("protocols of a member", len(m.Protocols), protocolsMax),
		within("bytes of group.instance.id or a protocol's name", longest, nameBytesMax),
		within("bytes of a member's subscriptions", m.size(), groupBytesMax))
}

// Join waits until the group's next generation has its members.
func (s *Service) Join(ctx context.Context, r JoinRequest) (Joined, error) {
	if err := cmp.Or(checkJoinable(r.Group), r.check()); err != nil {
		return Joined{}, err
	}
	m, named := &r.Member, map[string]bool{}
	m.Protocols = slices.DeleteFunc(m.Protocols, func(p Protocol) bool {
		twice := named[p.Name]
		named[p.Name] = true
		return twice
	})
	m.Client = clientName(m.Client)
	if m.Rebalance <= 0 {
		m.Rebalance = m.Session
	}
	c, err := s.coordinatorOf(ctx, r.Group)
	if err != nil {
		return Joined{}, err
	}
	answer := make(chan joinAnswer, 1)
	c.locked(func() { c.join(r, answer) })
	a, err := await(ctx, c, answer)
	if err != nil && r.Member.ID == "" {
		c.locked(func() { c.abandon(r.Group, answer) })
	}
	if a.stored != nil {
		err = a.stored(ctx)
	}
	return a.Joined, cmp.Or(err, a.err)
}

func clientName(id string) string { return fmt.Sprintf("%.200s", valid(id)) }

// abandon removes a dynamic member whose client has gone before it learned its id.
func (c *coordinator) abandon(name string, answer chan joinAnswer) {
	if g := c.active[name]; g != nil {
		for _, m := range g.members {
			if m.join == answer && m.Instance == "" {
				g.remove(m)
				g.rebalance()
			}
		}
	}
}

func (c *coordinator) join(r JoinRequest, answer chan joinAnswer) {
	c.enter(r.Group, r.Member.ID == "", r.Caller, func(err error) { answer <- joinAnswer{err: err} }, func(g *group) {
		if id, err := g.join(r, answer); err != nil {
			answer <- joinAnswer{Joined: Joined{ID: id}, err: err}
		}
	})
}

// enter calls f with a group, or refuse. For a new member, it reads the last generation of a group
// that is not active from the table.
func (c *coordinator) enter(name string, fresh bool, caller Caller, refuse func(error), f func(*group)) {
	in := func(g *group) {
		f(g)
		g.release()
	}
	if g := c.checked(name); g != nil {
		in(g)
		return
	}
	if !fresh {
		refuse(ErrUnknownMember)
		return
	}
	var last *Generation
	var owner string
	c.enqueue(func(t *table) (err error) {
		last = &Generation{}
		if g := t.groups[name]; g != nil {
			last = g.generation
		}
		if err := t.checkMemory(name); err != nil {
			return err
		}
		owner, err = c.service.admit(t, name, caller.Creator(), usage{})
		return err
	}, func(err error) {
		switch g := c.checked(name); {
		case g != nil:
			in(g)
		case err != nil:
			refuse(err)
		default:
			in(c.activate(name, owner, last))
		}
	})
}

// join returns an error, or sees to it that answer gets one value.
func (g *group) join(r JoinRequest, answer chan joinAnswer) (invitation string, err error) {
	as := r.Member
	old, fresh := g.instances[as.Instance], as.ID == ""
	if fresh {
		as.ID = newID(as, old)
	} else if g.invited[as.ID] == nil || as.Instance != "" {
		if old, err = g.member(as.ID, as.Instance); err != nil {
			return "", err
		}
		as.Instance = old.Instance
	}
	if err := g.fits(r.ProtocolType, as, old); err != nil {
		return "", err
	} else if err := g.roomFor(as, old, r.Caller.Creator()); err != nil {
		return "", err
	}
	if r.ProtocolType == ConsumerType {
		g.follow(&as)
	}
	switch {
	case old == nil && fresh && r.TwoSteps && as.Instance == "":
		g.invite(as)
		return as.ID, ErrMemberIDRequired
	case g.incremental && g.hasMembers():
		answer <- g.joinMixed(old, as, r.Caller)
	case old == nil:
		g.incremental = false
		g.uninvite(as.ID)
		if g.protocolType = r.ProtocolType; g.state == Empty || g.delay.running != nil {
			g.delay.set(g.c, initialDelay, g.rebalance)
		}
		g.hold(g.add(as), answer)
		g.rebalance()
	case fresh:
		g.replace(old, as, r.CanSkip, answer)
	default:
		same := slices.EqualFunc(old.Protocols, as.Protocols, func(a, b Protocol) bool { return a.Name == b.Name && bytes.Equal(a.Metadata, b.Metadata) })
		g.update(old, as)
		g.hold(old, answer)
		// The leader of a stable group joins to assign anew, for example when a topic has grown.
		if same && (g.state == Completing || g.state == Stable && as.ID != g.leader) {
			g.answerJoin(old, g.joinedAs(old)) // it has missed the answer
		} else {
			g.rebalance()
		}
	}
	return "", nil
}

// newID ends with a number that grows each time a static member is replaced.
func newID(as Member, old *member) string {
	serial := uint64(now())
	if old != nil && old.Classic() {
		serial = max(serial, serialOf(old.ID)+1)
	}
	return fmt.Sprintf("%s-%.16s-%x", cmp.Or(as.Instance, as.Client), rand.Text(), serial)
}

func serialOf(id string) uint64 {
	serial, _ := strconv.ParseUint(id[strings.LastIndexByte(id, '-')+1:], 16, 64) // 0 for an id that no coordinator made
	return serial
}

// fits returns an error unless a member's protocols suit the group, in the place of old if that is not nil.
func (g *group) fits(protocolType string, as Member, old *member) error {
	others := 0
	for _, m := range g.members {
		if m != old && m.Classic() {
			others++
		}
	}
	if len(g.members) > 0 && protocolType != g.protocolType {
		return fmt.Errorf("%w: its protocol type is %q, and that of group %q is %q", ErrProtocol, protocolType, g.name, g.protocolType)
	}
	for _, p := range as.Protocols {
		have := g.supported[p.Name]
		if old != nil && slices.ContainsFunc(old.Protocols, func(q Protocol) bool { return q.Name == p.Name }) {
			have--
		}
		if have == others {
			return nil
		}
	}
	return fmt.Errorf("%w: it has no assignor that all members of group %q have; check partition.assignment.strategy", ErrProtocol, g.name)
}

// invite remembers a new id for one session.
func (g *group) invite(as Member) {
	id, t := as.ID, &timer{}
	g.invited[id] = t
	g.grow(memberBytes + len(id))
	t.set(g.c, as.Session, func() {
		g.uninvite(id)
		g.release()
	})
}

func (g *group) uninvite(id string) bool {
	t := g.invited[id]
	if t != nil {
		t.stop()
		delete(g.invited, id)
		g.grow(-memberBytes - len(id))
	}
	return t != nil
}

// hold makes a join wait. An earlier one of the member was given up by its client.
func (g *group) hold(m *member, answer chan joinAnswer) {
	g.answerJoin(m, joinAnswer{err: ErrRebalancing})
	m.join, g.joined = answer, g.joined+1
}

// replace gives a static member's place to its new process, and fences the old one. A stable
// group needs no rebalance for that, unless the member wants other topics or another assignor.
func (g *group) replace(m *member, as Member, canSkip bool, answer chan joinAnswer) {
	g.answerJoin(m, joinAnswer{err: ErrFencedInstance})
	g.answerSync(m, syncAnswer{err: ErrFencedInstance})
	before, leader := m.Metadata(g.protocol), g.leader
	g.update(m, as)
	g.hold(m, answer)
	if g.state != Stable || g.vote() != g.protocol || g.protocolType == ConsumerType && !slices.Equal(subscribed(before), subscribed(as.Metadata(g.protocol))) {
		g.rebalance()
		return
	}
	g.store(func(refusal error) {
		if m.join != answer {
			return
		}
		a := g.joinedAs(m)
		if a.err, a.SkipAssignment = refusal, canSkip && a.Leader == m.ID; !canSkip {
			a.Leader, a.Members = leader, nil // under its old id, so that it does not assign
		}
		g.answerJoin(m, a)
	})
}

func (g *group) joinedAs(m *member) joinAnswer {
	if m.ID == g.leader {
		return joinAnswer{Joined: Joined{Generation: *g.snapshot(), ID: m.ID}}
	}
	return joinAnswer{Joined: Joined{Generation: Generation{Number: g.generation, ProtocolType: g.protocolType, Protocol: g.protocol, Leader: g.leader}, ID: m.ID}}
}
