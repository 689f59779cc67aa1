package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fsm"
)

// Verdicts returns the sick nodes by identity, as of the last answer to this member's renewals.
// A leader that has closed its connections because of a stall hears no answer, and so counts itself.
// It is for package node.
func Verdicts(m *Member) map[string]health.Verdict {
	if m.prober == nil {
		return nil
	}
	all, _ := m.leaseHolder.verdicts()
	verdicts := make(map[string]health.Verdict, len(all))
	if since := m.group.mutedSince.Load(); since != nil && m.prober.givesVerdicts() {
		verdicts[m.me.Identity] = health.Verdict{Cause: health.DataDisk, Since: since.Round(0)}
	}
	for _, x := range all {
		// The roster may lag behind the leader, but a later boot is not the one that was sick.
		if n := m.group.roster.node(x.Identity); n == nil || !n.Removed && n.Boot <= x.Boot {
			verdicts[x.Identity] = x.Verdict
		}
	}
	return verdicts
}

// ownVerdict returns the verdict about this boot, if this member has heard of one.
func ownVerdict(m *Member) (health.Verdict, bool) {
	all, _ := m.leaseHolder.verdicts()
	for _, x := range all {
		if x.Identity == m.me.Identity && x.Boot == m.boot.Number {
			return x.Verdict, true
		}
	}
	return health.Verdict{}, false
}

// verdicts returns those in the latest answer, and how long ago it arrived.
func (h *leaseHolder) verdicts() (all []health.Sick, age time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.sick, h.clock.now().since(h.received)
}

// Stalled returns an error while a write of the Raft log, or the state machine, has hung for longer
// than Config.StallMax. This member's metadata may then be stale. It is for package node.
func Stalled(m *Member) error {
	if m.group == nil {
		return nil
	}
	if d := m.group.stalledFor(); d > m.config.StallMax {
		since := time.Now().Add(-d).UTC().Format(time.RFC3339)
		return fmt.Errorf("the disk of its data directory, or the update of its metadata, has hung since %s", since)
	}
	return nil
}

// InjectVerdict lets tests make a node sick without evidence. It returns ErrNotLeader if this
// member does not lead.
func InjectVerdict(ctx context.Context, m *Member, identity string, cause health.Cause) error {
	if m.prober == nil || !m.prober.givesVerdicts() {
		return errors.New("early verdicts are off")
	}
	n := m.group.roster.node(identity)
	if n == nil {
		return &MemberError{Identity: identity, Reason: "is unknown"}
	}
	return m.asLeader(ctx, func(*leaseTable) error {
		m.prober.markSickLocked(n, cause)
		return nil
	})
}

// givesVerdicts reports whether early verdicts are on.
func (p *prober) givesVerdicts() bool {
	return !p.m.config.NoEarlyVerdicts && p.m.group.roster.noneBehind()
}

// inheritedVerdicts returns what this member last heard from a leader, unless that is so long ago
// that the nodes may be well again.
func (p *prober) inheritedVerdicts() []health.Sick {
	all, age := p.m.leaseHolder.verdicts()
	if !p.givesVerdicts() || age > 2*p.m.config.TTL {
		return nil
	}
	return all
}

// markSickLocked gives a verdict, or restarts a sick node's probation. The lease table is locked.
func (p *prober) markSickLocked(n *fsm.Node, cause health.Cause) {
	m, t := p.m, p.m.leaseTable
	if !t.verdicts.Fail(n.Identity, n.Boot, cause, time.Now()) {
		return
	}
	m.metrics.lease.verdicts.WithLabelValues(cause.String()).Inc()
	m.logger.Warn("a node is sick, and loses its logs: "+cause.Symptom(), "node", n.Identity, "cause", cause.String())
	t.renewed.Fire() // placement waits for this node no longer
	t.checkNow()
	m.renewer.renewNow()
}

// failing reports whether a node is sick and has not begun to pass its checks.
func (t *leaseTable) failing(identity string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.verdicts.Failing(identity)
}

// canSpareLocked reports whether the cluster can do without a node that still renews its lease.
// Another node must be able to take its logs. If most nodes fail their checks, they share a cause,
// and the others would get all of the load.
func (t *leaseTable) canSpareLocked(identity string) bool {
	now := t.clock.now().mono
	live := 0
	failing := 1 // the node in question
	taker := false
	for id, n := range t.nodes {
		if !t.aliveLocked(id, now) {
			continue
		}
		live++
		if t.verdicts.Failing(id) {
			failing++
		}
		taker = taker || id != identity && t.takesLocked(id, n)
	}
	return taker && failing <= live/2
}

// reviewVerdictsLocked forgets outdated verdicts, and lifts those that the cluster cannot afford. It returns the
// identities of the latter.
func (t *leaseTable) reviewVerdictsLocked(nodes map[string]*fsm.Node) (lifted []string) {
	t.verdicts.Prune(func(identity string, boot uint64) bool {
		n := nodes[identity]
		return n != nil && !n.Removed && n.Boot == boot
	}, time.Now())
	now := t.clock.now().mono
	if now-t.since < t.ttl/3 {
		return nil // the well nodes may not have renewed in this term yet
	}
	lifted = t.neededLocked(now)
	for _, identity := range lifted {
		t.verdicts.Lift(identity, time.Now())
	}
	return lifted
}

// neededLocked returns the sick nodes that must take logs again. Probations end early while most live nodes are sick.
// If there are none to end, and no node is left to take logs, a slow node is better than none.
func (t *leaseTable) neededLocked(now time.Duration) []string {
	live, sick := 0, 0
	taker := false
	var able []string // sick, and otherwise fit for logs
	for identity, n := range t.nodes {
		if !t.aliveLocked(identity, now) {
			continue
		}
		live++
		taker = taker || t.takesLocked(identity, n)
		if t.wellLocked(identity, now) {
			continue
		}
		sick++
		if now-n.answered < t.ttl/3 && !n.report.Draining && !n.skewed {
			able = append(able, identity)
		}
	}
	passing := slices.DeleteFunc(t.verdicts.OnProbation(), func(identity string) bool { return !slices.Contains(able, identity) })
	switch {
	case taker:
		excess := max(sick-live/2, 0)
		return passing[:min(excess, len(passing))]
	case len(passing) > 0:
		return passing
	}
	return able
}
