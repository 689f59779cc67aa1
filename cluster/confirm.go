package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/fragment"
)

// Confirm is a read barrier: after it returns nil, View shows everything that was committed
// before the call. It waits until a leader has confirmed its leadership after the call began,
// and until this member has applied that leader's commits. Concurrent callers share one round,
// and only the first round of a term writes to Raft. It works at every member. A follower asks
// the leader, and waits for an election as long as ctx lasts.
//
// It returns ErrClosed, ErrFailed or the error of ctx. The last may come with ErrNotLeader,
// ErrBusy or ErrUnreachable, which says what it was waiting for.
func (m *Member) Confirm(ctx context.Context) error {
	return m.retrying(ctx, func() error {
		_, err := m.confirms.do(ctx)
		return err
	})
}

// confirmError removes ErrUncertain from an error. Unlike a proposal, a failed confirmation
// has certainly changed nothing.
func confirmError(err error) error {
	if u, ok := errors.AsType[*UncertainError](err); ok {
		return fmt.Errorf("confirm: %w", u.Err)
	}
	return err
}

// confirmOnce runs one round of Member.confirms.
func (m *Member) confirmOnce(ctx context.Context) (index uint64, err error) {
	err = m.atLeader(ctx, 0, func() error {
		_, err := m.leaderChecks.do(ctx)
		return err
	}, func(ctx context.Context, leader health.Callee) error {
		index, err = m.config.Peers.Confirm(ctx, leader)
		m.metrics.lease.forwarded("confirm", err)
		return markRetryable(err)
	})
	if err == nil && index != 0 {
		err = m.await(ctx, index)
	}
	return index, err
}

// ServeConfirm handles Peers.Confirm.
func (m *Member) ServeConfirm(ctx context.Context) (uint64, error) {
	if _, err := m.confirmHere(ctx); err != nil {
		return 0, err
	}
	// Return the index of the last command, not that of a barrier. The caller's state machine
	// never sees barriers, so it would wait for that index in vain.
	return m.Applied(), nil
}

// confirmHere confirms that this member leads, and returns the term in which it
// does.
func (m *Member) confirmHere(ctx context.Context) (term uint64, err error) {
	if err := m.usable(ctx); err != nil {
		return 0, err
	}
	return m.leaderChecks.do(ctx)
}

// CheckRaftIndex compares the metadata with what an object's header records about its writer:
// the boot's nonce, the incarnation and the applied Raft index. If the header is ahead of the
// metadata even after a Confirm, the metadata was rolled back. It then returns a
// *RolledBackError, and the node must stop. where names the object for that error.
//
// On a single node without a network, any other boot ended before this one began. So its index
// is compared with the end of the Raft log at startup. Otherwise the entries that this start
// has added would hide that earlier ones are missing.
func (m *Member) CheckRaftIndex(ctx context.Context, where string, nonce fragment.Nonce, incarnation, index uint64) error {
	check := func() error {
		have := m.Incarnation()
		most := m.Applied()
		if nonce != m.boot.nonce && !m.config.networked() {
			most = m.startIndex
		}
		switch {
		case incarnation > have:
			return &RolledBackError{What: "incarnation", Where: where, Found: incarnation, Have: have}
		case incarnation == have && index > most:
			return &RolledBackError{What: "raft index", Where: where, Found: index, Have: most}
		}
		return nil
	}
	if check() == nil {
		return nil
	}
	// This member may just be lagging. The object was read before this Confirm, so afterwards
	// the metadata must cover it.
	if err := m.Confirm(ctx); err != nil {
		return err
	}
	if incarnation > m.Incarnation() { // a recovery explains that better than a rollback
		if err := m.CheckIncarnation(ctx); err != nil {
			return err
		}
	}
	return check()
}
