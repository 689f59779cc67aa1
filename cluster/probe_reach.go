package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/segment/journal"
)

// A renewal shows only that a node reaches the leader. The leader also checks the other
// direction, and whether sealers reach the journals. No lease ends because of these checks.

// missedMax is how many consecutive pings a node may miss before the leader asks the voters.
// One is not enough, because the gRPC client waits before it reconnects to a restarted node.
const missedMax = 2

// reachEvery is the pause between checks. It is longer than the gRPC client's reconnect delay.
func (p *prober) reachEvery() time.Duration { return max(p.m.config.TTL/2, time.Second) }

func (p *prober) pingTimeout() time.Duration { return p.reachEvery() / 2 }

// watchReach makes the checks whenever this member leads. It runs until the member closes.
func (p *prober) watchReach() {
	m, t := p.m, p.m.leaseTable
	for retry.Sleep(m.life, p.reachEvery()) == nil && m.Err() == nil {
		if !m.leads() {
			continue
		}
		ctx, cancel := context.WithTimeout(m.life, 4*p.pingTimeout())
		if term, err := m.leadingTerm(ctx); err == nil {
			var alive []*fsm.Node
			var waiting []*fsm.Chain
			_ = t.inTerm(term, func() error { // after the term there is nothing to check
				m.View(func(s *fsm.State) { alive, waiting = t.toCheckLocked(s) })
				return nil
			})
			var wg sync.WaitGroup
			for _, n := range alive {
				wg.Go(func() { p.checkNode(ctx, term, n) })
			}
			p.checkSealers(ctx, term, alive, waiting)
			wg.Wait()
		}
		cancel()
	}
}

// reachedVoters returns the other voters that answer a ping. It answers the survey of a
// renewalWatch, and ends early enough for the answer to arrive within the leader's grace period.
func (p *prober) reachedVoters(ctx context.Context) (reached []string) {
	ctx, cancel := context.WithTimeout(ctx, p.m.config.renewalGrace()*3/4)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, s := range p.m.group.otherVoters() {
		wg.Go(func() {
			if n := p.m.group.roster.node(string(s.ID)); n != nil && p.ping(ctx, n) {
				mu.Lock()
				defer mu.Unlock()
				reached = append(reached, n.Identity)
			}
		})
	}
	wg.Wait()
	return reached
}

// toCheckLocked returns the live nodes, and the journal chains whose sealers are slow. It
// skips chains that their own writer seals, which needs no journals for that.
func (t *leaseTable) toCheckLocked(s *fsm.State) (alive []*fsm.Node, waiting []*fsm.Chain) {
	now := t.clock.now().mono
	for n := range s.Nodes() {
		if !n.Removed && t.aliveLocked(n.Identity, now) {
			alive = append(alive, n)
		} else if status := t.nodes[n.Identity]; status != nil {
			status.missed, status.cutOff = 0, false
		}
	}
	for c := range s.Unsealed() {
		w := t.chains[c.Epoch]
		if w != nil && c.Kind == fsm.KindJournal && c.State == fsm.ChainSealing && c.Sealer != c.Node && now-w.sealerSince >= t.ttl/6 {
			waiting = append(waiting, c)
		}
	}
	return alive, waiting
}

// checkNode finds out whether a node renews its lease although a majority cannot reach it. The
// renewal responses then tell it to hand its logs over, because other nodes cannot forward
// calls to it.
func (p *prober) checkNode(ctx context.Context, term uint64, n *fsm.Node) {
	t := p.m.leaseTable
	update := func(f func(*nodeStatus)) {
		_ = t.inTerm(term, func() error { // the next leader checks for itself
			if status := t.nodes[n.Identity]; status != nil && status.boot == n.Boot {
				f(status)
			}
			return nil
		})
	}
	r := health.ProbeRequest{Identity: n.Identity, Boot: n.Boot, Ping: true}
	reached, suspect := p.try(ctx, r).Reached, false
	update(func(status *nodeStatus) {
		if status.missed++; reached {
			status.missed, status.cutOff = 0, false
		}
		suspect = status.missed >= missedMax
	})
	if !suspect {
		return
	}
	began := t.clock.now().mono
	cutOff := p.poll(ctx, r, func(f health.Finding) bool { return !f.Reached }, true) != nil
	// A node that is paused or partitioned fails the pings too, but it does not renew.
	update(func(status *nodeStatus) { status.cutOff = cutOff && began-status.answered < t.ttl/3 })
}

// checkSealers replaces sealers that reach too few journals with live nodes that reach enough.
func (p *prober) checkSealers(ctx context.Context, term uint64, alive []*fsm.Node, waiting []*fsm.Chain) {
	t := p.m.leaseTable
	reached := p.pingJournals(ctx, alive, waiting)
	for _, c := range waiting {
		// enough reports whether a node reaches enough journals to fence the chain, and
		// whether it answered at all.
		enough := func(node string) (yes, known bool) {
			have := 0
			for _, member := range c.Journals {
				ok, answered := reached[[2]string{node, member}]
				if known = known || answered; ok {
					have++
				}
			}
			return have > len(c.Journals)-journal.Quorum(len(c.Journals)), known
		}
		if yes, known := enough(c.Sealer); yes || !known {
			continue
		}
		i := slices.IndexFunc(alive, func(n *fsm.Node) bool {
			yes, _ := enough(n.Identity)
			_, sick := Verdicts(p.m)[n.Identity]
			return yes && !sick
		})
		_ = t.inTerm(term, func() error { // the next leader checks for itself
			if w := t.chains[c.Epoch]; i >= 0 && w != nil && w.sealer == c.Sealer {
				w.replacement = alive[i].Identity
				t.checkNow()
			}
			return nil
		})
	}
}

// pingJournals has each node ping each journal member of some chains. The result has an entry,
// by node and member, for each answer.
func (p *prober) pingJournals(ctx context.Context, nodes []*fsm.Node, chains []*fsm.Chain) map[[2]string]bool {
	var members []string
	for _, c := range chains {
		members = append(members, c.Journals...)
	}
	slices.Sort(members)
	var mu sync.Mutex
	var wg sync.WaitGroup
	reached := make(map[[2]string]bool)
	for _, identity := range slices.Compact(members) {
		member := p.m.group.roster.node(identity)
		if member == nil {
			continue
		}
		for _, n := range nodes {
			wg.Go(func() {
				if f, ok := p.ask(ctx, n.Identity, health.ProbeRequest{Identity: identity, Boot: member.Boot, Ping: true}); ok {
					mu.Lock()
					defer mu.Unlock()
					reached[[2]string{n.Identity, identity}] = f.Reached
				}
			})
		}
	}
	wg.Wait()
	return reached
}
