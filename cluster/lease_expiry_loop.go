package cluster

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/fsm"
)

const (
	expiryChecksPerTTL = 12  // by default an expiry is noticed within a quarter of a second
	sealOrdersMax      = 256 // commands that one check proposes at a time
)

// leaseExpiryLoop checks for expired leases whenever this member leads. It runs until the
// member closes or fails.
func (m *Member) leaseExpiryLoop() {
	tick := time.NewTicker(m.config.TTL / expiryChecksPerTTL)
	defer tick.Stop()
	for {
		changed := m.leadership.wait()
		select {
		case <-tick.C:
		case <-changed:
		case <-m.leaseTable.wake:
		case <-m.failed:
			return
		case <-m.closing:
			return
		}
		if m.leads() {
			m.expireLeases()
		}
	}
}

// expireLeases proposes to seal the chains whose leases have expired, and replaces sealers
// that are overdue.
func (m *Member) expireLeases() {
	ctx, cancel := context.WithTimeout(context.Background(), m.config.TTL)
	defer cancel()
	t := m.leaseTable
	term, err := m.leadingTerm(ctx)
	if err != nil {
		return // the next check tries again
	}
	var orders []sealOrder
	err = t.inTerm(term, func() error {
		m.View(func(s *fsm.State) { orders = t.dueSealsLocked(s, m.me.Identity) })
		return nil
	})
	if err != nil {
		return // the term is over; the next check runs in the new one
	}
	for len(orders) > 0 && m.proposeSeals(term, orders[:min(len(orders), sealOrdersMax)]) {
		orders = orders[min(len(orders), sealOrdersMax):]
	}
}

// leadingTerm returns the current term, once this member has been confirmed to lead in it.
func (m *Member) leadingTerm(ctx context.Context) (uint64, error) {
	t := m.leaseTable
	t.mu.Lock()
	term := t.term
	t.mu.Unlock()
	if term == m.group.raft.CurrentTerm() {
		return term, nil
	}
	return m.confirmHere(ctx)
}

// proposeSeals proposes the seals that were decided in a term. It never forwards them: a
// new leader may have answered renewals meanwhile and must decide for itself. It returns
// false if this member no longer leads or cannot tell.
func (m *Member) proposeSeals(term uint64, orders []sealOrder) bool {
	begin := time.Now()
	futures := make([]raft.ApplyFuture, len(orders))
	for i, o := range orders {
		data, err := envelope(fsm.NewBeginSeal(o.epoch, o.hint, o.sealer))
		if err != nil {
			m.logger.Error("have a chain sealed", "chain", o.epoch, "err", err)
			continue
		}
		if m.group.raft.CurrentTerm() != term {
			break
		}
		futures[i] = m.group.raft.Apply(data, enqueueTimeout)
	}
	leads, committed := true, false
	for i, f := range futures {
		if f == nil {
			continue
		}
		err := f.Error()
		if err == nil {
			committed = true
			err = f.Response().(response).proposalErr()
		} else {
			err = m.group.raftError(err)
			leads = leads && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrUncertain)
		}
		m.metrics.proposed(begin, err)
		m.reportSeal(orders[i], err)
	}
	if committed {
		m.noteCommit() // so that the sealers learn of it soon
	}
	return leads
}

// reportSeal logs and counts the outcome of a proposal. The next check repeats a failed
// proposal if it is still due.
func (m *Member) reportSeal(o sealOrder, err error) {
	switch {
	case err != nil:
		m.logger.Warn("could not have a chain sealed, trying again", "chain", o.epoch, "node", o.node, "sealer", o.sealer, "err", err)
	case o.crashed:
		m.metrics.lease.takeovers.Inc()
		m.metrics.lease.crashes.Inc()
		m.logger.Warn("a node has crashed: a majority finds its ports closed; its chain is being sealed", "chain", o.epoch, "node", o.node,
			"durable", o.hint, "sealer", o.sealer)
	case o.sick != 0:
		m.metrics.lease.takeovers.Inc()
		m.logger.Warn("a node is sick, its chain is being sealed", "chain", o.epoch, "node", o.node, "cause", o.sick.String(),
			"durable", o.hint, "sealer", o.sealer)
	case o.expired:
		m.metrics.lease.takeovers.Inc()
		m.logger.Warn("the lease of a node has expired, its chain is being sealed", "chain", o.epoch, "node", o.node,
			"silent", o.silent, "durable", o.hint, "sealer", o.sealer)
	default:
		m.metrics.lease.sealers.Inc()
		m.logger.Warn("another node is asked to seal a chain", "chain", o.epoch, "node", o.node, "sealer", o.sealer)
	}
}
