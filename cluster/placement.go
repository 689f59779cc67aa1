package cluster

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// Place returns the identity of a log's writer. If the log has none, the leader chooses the
// least loaded live node, in the log's zone if possible. For five seconds it gives the same
// answer to all callers. Like Propose, Place works at every member and waits for a leader as
// long as ctx lasts. ErrRefused means that the log does not exist or that no node can take it;
// the text says which.
func (m *Member) Place(ctx context.Context, log fragment.LogID) (identity string, err error) {
	if !m.config.networked() {
		return m.me.Identity, m.usable(ctx)
	}
	err = m.retrying(ctx, func() error {
		return m.atLeader(ctx, 0, func() (err error) {
			identity, err = m.ServePlace(ctx, log)
			return err
		}, func(ctx context.Context, leader health.Callee) (err error) {
			identity, err = m.config.Peers.Place(ctx, leader, log)
			m.metrics.lease.forwarded("place", err)
			return markRetryable(err)
		})
	})
	return identity, err
}

// ServePlace handles Peers.Place.
func (m *Member) ServePlace(ctx context.Context, log fragment.LogID) (string, error) {
	term, err := m.confirmHere(ctx)
	if err != nil {
		return "", err
	}
	for {
		identity, renewed, delay, err := m.tryPlace(term, log)
		if renewed == nil {
			return identity, err
		}
		timer := time.NewTimer(delay)
		select {
		case <-renewed:
		case <-timer.C:
		case <-m.closing:
			err = ErrClosed
		case <-m.failed:
			err = m.Err()
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
		timer.Stop()
		if err != nil {
			return "", err
		}
	}
}

// tryPlace chooses a node. If it must first wait for other nodes to renew, it returns the
// longest delay instead, and a channel that is closed at the next renewal.
func (m *Member) tryPlace(term uint64, log fragment.LogID) (identity string, renewed <-chan struct{}, delay time.Duration, err error) {
	t := m.leaseTable
	err = t.inTerm(term, func() (err error) {
		m.View(func(s *fsm.State) {
			if delay = t.placementDelayLocked(s); delay == 0 {
				identity, err = t.placeLocked(s, log)
			}
		})
		if delay > 0 {
			renewed = t.renewed.Wait()
		}
		return err
	})
	return identity, renewed, delay, err
}

// placementDelayLocked returns how much longer a new leader waits for all nodes to renew.
// Without the wait it would place every log on the first node that renews. Sick nodes get no logs
// anyway.
func (t *leaseTable) placementDelayLocked(s *fsm.State) time.Duration {
	left := t.since + t.ttl/3 - t.clock.now().mono
	if left <= 0 {
		return 0
	}
	for n := range s.Nodes() {
		if !n.Removed && t.nodes[n.Identity] == nil && t.verdicts.Cause(n.Identity, n.Boot) == 0 {
			return left
		}
	}
	return 0
}

func (t *leaseTable) placeLocked(s *fsm.State, id fragment.LogID) (string, error) {
	l, ok := s.Log(id)
	if !ok {
		return "", &RefusedError{Reason: fmt.Sprintf("there is no log %d", id)}
	}
	if c, attached := s.Owner(id); attached && c.State == fsm.ChainOpen {
		return c.Node, nil
	}
	now := t.clock.now().mono
	nodes, faults := t.loadsLocked(s, now)
	if chosen, ok := t.placements.chosen(id, now); ok {
		for _, n := range nodes {
			if n.identity == chosen && n.eligible {
				return chosen, nil
			}
		}
	}
	best := choose(nodes, l)
	if best == "" {
		return "", &RefusedError{Reason: fmt.Sprintf("no node can take log %q: %s", l.Name, strings.Join(faults, "; "))}
	}
	t.placements.choose(id, best, now)
	t.nodes[best].load.placed++
	return best, nil
}

// nodeLoad is a node's load, as placement sees it.
type nodeLoad struct {
	identity, zone string
	logs           uint64
	rate           float64 // bytes per second
	steady         float64 // the part of rate that is not a burst
	unlisted       float64 // an upper bound on the steady rate of a log that is not in Report.Busiest
	eligible       bool    // it may get logs
	draining       bool    // its logs must move to other nodes
	mostlyIdle     bool    // logs counts less than half of the logs that are attached to it
}

// takesLocked reports whether the leader may place logs on a live node.
func (t *leaseTable) takesLocked(identity string, n *nodeStatus) bool {
	return !n.report.Draining && !n.skewed && t.verdicts.Cause(identity, n.boot) == 0
}

// loadsLocked returns the loads of the live nodes that are not sick, and a reason for each node
// that cannot take logs.
func (t *leaseTable) loadsLocked(s *fsm.State, now time.Duration) (nodes []nodeLoad, faults []string) {
	for n := range s.Nodes() {
		if n.Removed {
			continue
		}
		at := t.nodes[n.Identity]
		if !t.aliveLocked(n.Identity, now) {
			faults = append(faults, n.Identity+" is not alive")
			continue
		}
		if cause := t.verdicts.Cause(n.Identity, n.Boot); cause != 0 {
			faults = append(faults, n.Identity+" is sick: "+cause.Symptom())
			continue
		}
		x := nodeLoad{
			identity: n.Identity, zone: n.Zone, draining: at.report.Draining, eligible: t.takesLocked(n.Identity, at),
			logs: at.report.Logs + at.load.pending(), rate: at.load.rate, steady: float64(at.report.SteadyBytesPerSec),
		}
		if busiest := at.report.Busiest; len(busiest) >= busiestLogsMax {
			x.unlisted = float64(busiest[len(busiest)-1].BytesPerSec)
		}
		switch {
		case x.draining:
			faults = append(faults, n.Identity+" is being drained, short of disk space or cut off")
		case !x.eligible:
			faults = append(faults, fmt.Sprintf("%s has a clock that is more than %v from the leader's", n.Identity, ClockSkewMax))
		}
		nodes = append(nodes, x)
	}
	t.preferReadyLocked(nodes)
	return nodes, faults
}

// preferReadyLocked makes the nodes that are unready or cannot use the bucket ineligible, unless no other
// node is eligible. They look idle, but appends to a log would wait there.
func (t *leaseTable) preferReadyLocked(nodes []nodeLoad) {
	ready := func(n nodeLoad) bool {
		report := t.nodes[n.identity].report
		return n.eligible && !report.Unready && !report.BucketFails
	}
	if !slices.ContainsFunc(nodes, ready) {
		return
	}
	for i, n := range nodes {
		nodes[i].eligible = ready(n)
	}
}

// choose returns the identity of the node that is best for a log, empty if none
// takes it.
func choose(nodes []nodeLoad, l *fsm.Log) string {
	shares := sharesOf(nodes)
	best := -1
	better := func(i, j int) bool {
		a, b := l.Config.Zone != "" && nodes[i].zone == l.Config.Zone, l.Config.Zone != "" && nodes[j].zone == l.Config.Zone
		switch {
		case a != b:
			return a
		case shares[i] != shares[j]:
			return shares[i] < shares[j]
		}
		return affinity(nodes[i].identity, l.ID) > affinity(nodes[j].identity, l.ID)
	}
	for i, n := range nodes {
		if n.eligible && (best < 0 || better(i, best)) {
			best = i
		}
	}
	if best < 0 {
		return ""
	}
	return nodes[best].identity
}

// affinity is a hash that breaks ties, so that logs spread over otherwise equal nodes.
func affinity(identity string, id fragment.LogID) uint64 {
	h := fnv.New64a()
	fmt.Fprintf(h, "%s/%d", identity, id)
	// With FNV the last input bytes affect mostly the low bits, so mix them into all.
	x := h.Sum64()
	x ^= x >> 33
	x *= 0xff51afd7ed558ccd
	return x ^ x>>33
}
