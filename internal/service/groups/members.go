package groups

import (
	"cmp"
	"context"
)

// Identity is who a call claims to come from.
type Identity struct {
	Group            string
	Generation       int32 // negative: it is no member
	Member, Instance string
}

// member finds a member of a group, which may be nil.
func (g *group) member(id, instance string) (*member, error) {
	if g == nil {
		return nil, ErrUnknownMember
	}
	m := g.members[id]
	if instance != "" {
		// A newer id is from a rebalance that the last coordinator did not store. Clients
		// stop for good when they are fenced, so that one must join again instead.
		if m = g.instances[instance]; m != nil && !g.incremental && serialOf(id) > serialOf(m.ID) {
			return nil, ErrUnknownMember
		} else if m != nil && m.ID != id {
			return nil, ErrFencedInstance
		}
	}
	if m == nil {
		return nil, ErrUnknownMember
	}
	return m, nil
}

// current finds a classic member of the current generation, and restarts its session.
func (g *group) current(who Identity) (*member, error) {
	m, err := g.member(who.Member, who.Instance)
	switch {
	case who.Group == "":
		return nil, checkJoinable(who.Group)
	case err != nil:
		return nil, err
	case !m.Classic():
		return nil, ErrUnknownMember
	case g.incremental && who.Generation != m.Consumer.Epoch, !g.incremental && who.Generation != g.generation:
		return nil, ErrGeneration
	}
	g.heard(m)
	return m, nil
}

// mayCommit returns an error unless a member still holds all that it held in the generation or
// epoch that it names. So a commit that crosses a heartbeat fails only if partitions have moved.
func (g *group) mayCommit(who Identity) error {
	m, err := g.member(who.Member, who.Instance)
	switch {
	case err != nil:
	case m.Classic():
		if _, err = g.current(who); err == nil && g.state == Completing {
			err = ErrRebalancing
		}
	case !m.Consumer.epochInRange(m.Consumer.OldestCommitEpoch, who.Generation):
		err = ErrStaleEpoch
	}
	return err
}

// inGroup calls f at the coordinator, with mu held. g is nil unless the group is active.
func (s *Service) inGroup(ctx context.Context, name string, f func(c *coordinator, g *group) error) error {
	c, err := s.coordinatorOf(ctx, name)
	if err == nil {
		err = c.lock()
	}
	if err != nil {
		return err
	}
	defer c.mu.Unlock()
	return f(c, c.checked(name))
}

// Heartbeat keeps a member in its group. ErrRebalancing tells it to join again.
func (s *Service) Heartbeat(ctx context.Context, who Identity) error {
	return s.inGroup(ctx, who.Group, func(_ *coordinator, g *group) error {
		m, err := g.current(who)
		if err == nil && g.incremental {
			return g.heartbeatMixed(m)
		} else if err == nil && g.state == Preparing {
			return ErrRebalancing
		}
		return err
	})
}

// SyncRequest asks for a member's assignment.
type SyncRequest struct {
	Identity
	ProtocolType, Protocol string            // empty: not checked
	Assignments            map[string][]byte // from the leader, by member; they belong to the service from the call on
}

// Synced is the answer to a SyncRequest.
type Synced struct {
	ProtocolType, Protocol string
	Assignment             []byte
}

type syncAnswer struct {
	Synced
	err error
}

// Sync waits until the generation is stored with the leader's assignments.
func (s *Service) Sync(ctx context.Context, r SyncRequest) (Synced, error) {
	var at *coordinator
	answer := make(chan syncAnswer, 1)
	err := s.inGroup(ctx, r.Group, func(c *coordinator, g *group) error {
		m, err := g.current(r.Identity)
		switch at = c; {
		case err != nil:
			return err
		case g.incremental:
			answer <- g.syncMixed(m)
			return nil
		case cmp.Or(r.ProtocolType, g.protocolType) != g.protocolType || cmp.Or(r.Protocol, g.protocol) != g.protocol:
			return ErrProtocol
		case g.state == Preparing:
			return ErrRebalancing
		}
		g.answerSync(m, syncAnswer{err: ErrRebalancing}) // its client has given up on an earlier one
		if m.sync, m.synced = answer, true; g.state == Stable {
			g.deliver(m)
		} else if m.ID == g.leader && !g.assigned {
			g.complete(r.Assignments)
		}
		return nil
	})
	if err != nil {
		return Synced{}, err
	}
	a, err := await(ctx, at, answer)
	return a.Synced, cmp.Or(err, a.err)
}

func (g *group) deliver(m *member) {
	g.answerSync(m, syncAnswer{Synced: Synced{g.protocolType, g.protocol, m.Assignment}})
}

// complete stores the assignments, and only then lets the members see them.
func (g *group) complete(assignments map[string][]byte) {
	done := func(refusal error) {
		if refusal != nil {
			g.answerSync(g.members[g.leader], syncAnswer{err: refusal})
			g.rebalance()
			return
		}
		g.state = Stable
		for _, m := range g.members {
			g.deliver(m)
		}
	}
	more := 0
	for id := range g.members {
		more += len(assignments[id])
	}
	if err := g.room(g.token, more); err != nil {
		done(err)
		return
	}
	for id, m := range g.members {
		g.assign(m, assignments[id])
	}
	g.assigned = true
	g.store(done)
}

// Leave removes members, and returns an error or nil for each. Generation and Group of each are
// ignored, and a static one needs no Member.
func (s *Service) Leave(ctx context.Context, name string, leaving []Identity) (each []error, _ error) {
	if err := checkJoinable(name); err != nil {
		return nil, err
	}
	err := s.inGroup(ctx, name, func(_ *coordinator, g *group) error {
		left := false
		for _, who := range leaving {
			if g != nil && who.Member == "" && g.instances[who.Instance] != nil {
				who.Member = g.instances[who.Instance].ID
			}
			m, err := g.member(who.Member, who.Instance)
			if err == nil {
				g.remove(m)
				left = true
			} else if g != nil && g.uninvite(who.Member) {
				err = nil
			}
			each = append(each, err)
		}
		if left {
			g.rebalance()
		} else if g != nil {
			g.release()
		}
		return nil
	})
	return each, err
}
