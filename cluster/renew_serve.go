package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// ServeRenew handles Peers.Renew. Before it responds, it confirms that this member still leads
// and has applied everything that was committed when the request arrived. It refuses an
// unknown or removed node, any boot but the registered one, and another incarnation.
func (m *Member) ServeRenew(ctx context.Context, r Renewal) (Renewed, error) {
	answer, err := m.serveRenew(ctx, r)
	m.metrics.lease.served.WithLabelValues(peerOutcome(err)).Inc()
	return answer, err
}

func (m *Member) serveRenew(ctx context.Context, r Renewal) (answer Renewed, err error) {
	err = m.asLeader(ctx, func(t *leaseTable) (err error) {
		// The state is at least as new as the confirmation. A seal that was decided but is not
		// applied yet is marked in the table.
		m.View(func(s *fsm.State) {
			if err = refusal(s, r); err == nil {
				answer = t.answerLocked(s, r)
			}
		})
		return err
	})
	return answer, err
}

// refusal returns a *RefusedError if a renewal does not match the metadata, and otherwise nil.
func refusal(s *fsm.State, r Renewal) error {
	n, ok := s.Node(r.Identity)
	var reason string
	switch incarnation := s.Cluster().Incarnation; {
	case !ok:
		reason = fmt.Sprintf("node %.300q is unknown", r.Identity)
	case n.Removed:
		reason = fmt.Sprintf("node %s was removed", r.Identity)
	case n.Boot != r.Boot:
		reason = fmt.Sprintf("boot %d of node %s is not its latest, %d", r.Boot, r.Identity, n.Boot)
	case incarnation != r.Incarnation:
		reason = fmt.Sprintf("node %s is at incarnation %d of the metadata, not %d", r.Identity, r.Incarnation, incarnation)
	default:
		return nil
	}
	return &RefusedError{Reason: reason}
}

// answerLocked records a node's report and renews its open chains, except those that the
// leader has decided to seal.
func (t *leaseTable) answerLocked(s *fsm.State, r Renewal) Renewed {
	now := t.clock.now()
	n := t.nodes[r.Identity]
	if n == nil || n.boot != r.Boot {
		n = &nodeStatus{boot: r.Boot}
		t.nodes[r.Identity] = n
	}
	n.recordRenewal(r, now)
	durable := make(map[fragment.Epoch]uint64, len(r.Report.Chains))
	for _, c := range r.Report.Chains {
		durable[c.Epoch] = c.Durable
	}
	answer := Renewed{Clock: now.wall, Lease: t.ttl, Applied: s.AppliedIndex(), CutOff: n.cutOff, Sick: t.verdicts.All()}
	for c := range s.Unsealed() {
		if c.Node != r.Identity || c.Boot != r.Boot {
			continue
		}
		w := t.chainLocked(c, now.mono)
		w.durable = max(w.durable, durable[c.Epoch])
		if c.State == fsm.ChainOpen && !w.ending {
			answer.Epochs = append(answer.Epochs, c.Epoch)
		}
	}
	for identity, n := range t.nodes {
		if n.renewed() {
			answer.Nodes = append(answer.Nodes, NodeAge{
				Identity: identity, Age: now.mono - n.answered, Takes: t.takesLocked(identity, n), LogLimit: n.report.LogLimit,
			})
		}
	}
	slices.SortFunc(answer.Nodes, func(a, b NodeAge) int { return cmp.Compare(a.Identity, b.Identity) })
	t.renewed.Fire()
	return answer
}
