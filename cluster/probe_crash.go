package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// A boot counts as crashed if its Raft and gRPC ports both refuse connections from a majority
// of the voters. The leader then ends its lease at once. If it was the leader, the followers
// hold an election at once.
//
// A firewall that rejects connections causes the same verdict about a running node. So a
// verdict may only speed up a takeover, and safety must not depend on it: the seal protects
// entries, and reads ask the leader.

// probeTries is how many probes one hint may cause. One is not enough, because a dying
// process closes its connections and its listeners in any order.
const probeTries = 5

var probePause = retry.Backoff{Min: 10 * time.Millisecond, Max: 100 * time.Millisecond}

// suspect takes a hint that a node may have crashed. It does not block.
func (p *prober) suspect(identity string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, running := p.suspects[identity]; running {
		p.suspects[identity] = true
	} else if p.m.spawn(func() { p.investigate(identity) }) {
		p.suspects[identity] = false
	}
}

// investigate probes a node until all hints about it are dealt with.
func (p *prober) investigate(identity string) {
	for again := true; again; {
		for try := 0; try < probeTries && !p.decide(identity); try++ {
			_ = retry.Sleep(p.m.life, probePause.Delay(try)) // decide notices the end
		}
		p.mu.Lock()
		if again = p.suspects[identity]; again {
			p.suspects[identity] = false
		} else {
			delete(p.suspects, identity)
		}
		p.mu.Unlock()
	}
}

// decide probes a node once, if this member is the leader or follows that node. It returns
// false if another probe is worthwhile.
func (p *prober) decide(identity string) (done bool) {
	m := p.m
	n := m.group.roster.node(identity)
	if n == nil || n.Removed || m.usableNow() != nil {
		return true
	}
	ctx, cancel := context.WithTimeout(m.life, m.config.Heartbeat)
	defer cancel()
	if m.leads() {
		return p.replaceWriter(ctx, n)
	}
	return p.replaceLeader(n, "the leader has crashed: a majority finds its ports closed", func() map[string]health.Finding {
		return p.crashed(ctx, n, false)
	})
}

// crashed returns the findings of the voters if they show that a boot has crashed, else nil.
func (p *prober) crashed(ctx context.Context, n *fsm.Node, early bool) map[string]health.Finding {
	if !p.portsRefuse(ctx, n) {
		return nil
	}
	return p.poll(ctx, health.ProbeRequest{Identity: n.Identity, Boot: n.Boot}, func(f health.Finding) bool { return f.Refused }, early)
}

// replaceWriter ends the lease of a crashed boot. This member leads.
func (p *prober) replaceWriter(ctx context.Context, n *fsm.Node) (done bool) {
	m, t := p.m, p.m.leaseTable
	if !m.group.roster.noneBehind() {
		return true
	}
	term, err := m.leadingTerm(ctx)
	if err != nil {
		return false
	}
	began, leased := t.clock.now().mono, false
	if t.inTerm(term, func() error {
		leased = t.mayHoldLeaseLocked(n, began)
		return nil
	}) != nil || !leased {
		return true
	}
	if p.crashed(ctx, n, true) == nil {
		return false
	}
	_ = t.inTerm(term, func() error { // in a later term, the next probe counts
		m.View(func(s *fsm.State) { done = t.noteCrashLocked(s, n.Identity, n.Boot, began) })
		return nil
	})
	return done
}

// mayHoldLeaseLocked reports whether a verdict about a boot would still save time.
func (t *leaseTable) mayHoldLeaseLocked(n *fsm.Node, now time.Duration) bool {
	return !t.crashedLocked(n.Identity, n.Boot) && (now-t.since < t.ttl || t.aliveLocked(n.Identity, now))
}

// noteCrashLocked records that a probe, which started at began, found a boot crashed. It
// returns false, and records nothing, if the node has renewed or registered another boot
// since.
func (t *leaseTable) noteCrashLocked(s *fsm.State, identity string, boot uint64, began time.Duration) bool {
	status := t.nodes[identity]
	if n, ok := s.Node(identity); !ok || n.Boot != boot || status != nil && status.answered > began {
		return false
	}
	if status == nil || status.boot != boot {
		status = &nodeStatus{boot: boot}
		t.nodes[identity] = status
	}
	status.crashed = true
	t.renewed.Fire() // placement waits for this node no longer
	t.checkNow()
	return true
}

// replaceLeader starts an election if n is this member's leader, poll returns the findings of a
// majority against it, and this member is the best candidate. The election skips the pre-vote,
// which followers refuse until their own timeouts. It raises the term, so there is at most one such
// campaign per member and term.
func (p *prober) replaceLeader(n *fsm.Node, why string, poll func() map[string]health.Finding) (done bool) {
	m := p.m
	term := m.group.raft.CurrentTerm()
	follows := func() bool {
		leader, _ := m.leader()
		return leader == n.Identity && m.group.raft.State() == raft.Follower && m.group.raft.CurrentTerm() == term
	}
	if !follows() {
		return true
	}
	if bestCandidate(poll()) != m.me.Identity || !follows() {
		return false
	}
	m.logger.Info(why+"; starting an election", "leader", n.Identity)
	header := m.group.rpcHeader()
	err := m.group.transport.TimeoutNow(raft.ServerID(m.me.Identity), m.group.streams.Self().Server(),
		&raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{RPCHeader: header})
	return err == nil
}

// bestCandidate returns the voter with the longest Raft log, and of those the lowest identity.
// All followers arrive at the same one, so that the votes do not split.
func bestCandidate(found map[string]health.Finding) (best string) {
	for identity, f := range found {
		if most := found[best].LastIndex; best == "" || f.LastIndex > most || f.LastIndex == most && identity < best {
			best = identity
		}
	}
	return best
}
