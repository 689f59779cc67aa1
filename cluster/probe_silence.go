package cluster

import (
	"context"
	"maps"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// A node is suspected if its leader, or one of its followers, has heard nothing from it for
// Limits.Silence. Raft's heartbeats show that at no cost. It counts as silent if a majority of the
// voters then get no answer from it for Limits.Ping. The leader gives a verdict about a silent
// node, and the followers of a silent leader hold an election.

// pingPause separates the pings of a node whose calls fail at once.
const pingPause = 50 * time.Millisecond

// watchSilence looks for suspects, and measures this process's pauses. It runs until the member
// closes or fails.
func (p *prober) watchSilence() {
	m := p.m
	for retry.Sleep(m.life, health.TickEvery) == nil && m.Err() == nil {
		// After a pause or during a stall, the others' messages may be waiting to be read.
		paused := p.sensors.pauses.Tick(time.Now())
		if paused || Stalled(m) != nil || !p.givesVerdicts() {
			continue
		}
		if m.leads() {
			p.suspectSilentMembers()
		} else {
			p.suspectSilentLeader()
		}
	}
}

// suspectSilentMembers starts a poll about each member that this leader has not heard from.
func (p *prober) suspectSilentMembers() {
	g := p.m.group
	for identity, n := range g.roster.all() {
		if n.Removed || identity == g.me.Identity {
			continue
		}
		// In a new term every member gets the whole time, except the leader that was just found silent.
		overdue := g.silence(raft.ServerID(identity)) >= p.limits.Silence || p.justFoundSilent(identity)
		if overdue && p.worthVerdict(n) {
			p.startPoll(identity, func(ctx context.Context) { p.judgeSilence(ctx, n) })
		}
	}
}

// suspectSilentLeader starts a poll about the leader, if this voter has not heard from it.
func (p *prober) suspectSilentLeader() {
	g := p.m.group
	n := g.roster.node(g.leader())
	if n == nil || time.Since(g.raft.LastContact()) < p.limits.Silence || len(g.otherVoters()) == len(g.voters()) {
		return
	}
	p.startPoll(n.Identity, func(ctx context.Context) {
		p.replaceLeader(n, "the leader is silent: a majority gets no answer from it", func() map[string]health.Finding {
			return p.pollSilence(ctx, n, false)
		})
	})
}

// startPoll runs poll in the background, unless one about that node is running or has just ended.
func (p *prober) startPoll(identity string, poll func(context.Context)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.polling[identity] {
		return
	}
	p.polling[identity] = p.m.spawn(func() {
		ctx, cancel := context.WithTimeout(p.m.life, 2*p.limits.Ping)
		defer cancel()
		poll(ctx)
		_ = retry.Sleep(p.m.life, health.TickEvery) // nothing follows the end of the member
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.polling, identity)
	})
}

// pollSilence returns the findings of the voters if they show that a boot is silent, else nil.
func (p *prober) pollSilence(ctx context.Context, n *fsm.Node, early bool) map[string]health.Finding {
	r := health.ProbeRequest{Identity: n.Identity, Boot: n.Boot, Silence: true}
	return p.poll(ctx, r, func(f health.Finding) bool { return f.Silent }, early)
}

// worthVerdict reports whether a node may hold a lease, has not renewed it lately, and has no
// verdict that it still fails.
func (p *prober) worthVerdict(n *fsm.Node) bool {
	t := p.m.leaseTable
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.clock.now().mono
	if status := t.nodes[n.Identity]; status != nil && now-status.answered < p.limits.Silence {
		return false
	}
	return t.mayHoldLeaseLocked(n, now) && !t.verdicts.Failing(n.Identity)
}

// judgeSilence gives a verdict about a node if a majority finds it silent, and this leader still
// has not heard from it.
func (p *prober) judgeSilence(ctx context.Context, n *fsm.Node) {
	term, err := p.m.leadingTerm(ctx)
	if err != nil || p.pollSilence(ctx, n, true) == nil {
		return // the next tick asks again
	}
	if p.heardFrom(n.Identity) || !p.worthVerdict(n) {
		return
	}
	_ = p.m.leaseTable.inTerm(term, func() error { // the next leader checks for itself
		p.markSickLocked(n, health.Silent)
		return nil
	})
}

// isSilent reports whether a node answers no ping for Limits.Ping, and sends nothing by Raft
// meanwhile. A finding is reused for that long, so that the voters' polls and the new leader do not
// wait for it again.
func (p *prober) isSilent(ctx context.Context, n *fsm.Node) bool {
	if !p.justFoundSilent(n.Identity) {
		if !p.pingsFail(ctx, n) {
			return false
		}
		p.mu.Lock()
		maps.DeleteFunc(p.foundSilent, func(_ string, at time.Time) bool { return time.Since(at) >= p.limits.Ping })
		p.foundSilent[n.Identity] = time.Now()
		p.mu.Unlock()
	}
	return !p.heardFrom(n.Identity)
}

func (p *prober) justFoundSilent(identity string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, ok := p.foundSilent[identity]
	return ok && time.Since(at) < p.limits.Ping
}

// pingsFail reports whether a node gives no answer for all of Limits.Ping. The answer of a stalled
// node does not count: if it leads, it has closed its Raft connections to be replaced.
func (p *prober) pingsFail(ctx context.Context, n *fsm.Node) bool {
	began := time.Now()
	pinging, cancel := context.WithTimeout(ctx, p.limits.Ping)
	defer cancel()
	for pinging.Err() == nil {
		f, ok := p.ask(pinging, n.Identity, health.ProbeRequest{Identity: n.Identity, Boot: n.Boot, Ping: true})
		if ok && !f.Stalled {
			return false
		}
		_ = retry.Sleep(pinging, pingPause) // the loop's condition notices the end
	}
	pausedHere := time.Since(began) > p.limits.Ping*3/2
	return ctx.Err() == nil && !pausedHere
}

// heardFrom reports whether a Raft message of a node has arrived within Limits.Ping. Only a leader
// and its followers exchange any.
func (p *prober) heardFrom(identity string) bool {
	g := p.m.group
	if c, ok := g.contact(raft.ServerID(identity)); ok {
		return time.Since(c.at) < p.limits.Ping
	}
	return g.leader() == identity && time.Since(g.raft.LastContact()) < p.limits.Ping
}
