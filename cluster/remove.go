package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/fsm"
)

// Remove takes a node out of the cluster permanently. Other nodes seal its chains, its
// identity can never rejoin, and its name becomes free. Remove returns once the node is out of
// Raft's configuration. If the leader crashes halfway, the next leader finishes the removal.
//
// A member that does not lead returns a *NotLeaderError. So does a leader that is asked to
// remove itself, after it has transferred leadership. Other errors are fs.ErrNotExist for an
// unknown node, *QuorumError if too few responsive voters would remain, *MemberError for the
// only voter, and those of Propose. Removing a node again changes nothing.
//
// The chains for which the node keeps a journal are sealed first. If that takes too long,
// Remove returns a *MemberError.
func (m *Member) Remove(ctx context.Context, identity string) error {
	return m.remove(ctx, identity, true)
}

// remove is Remove. keepsJournals is false for a node that has lost its disk.
func (m *Member) remove(ctx context.Context, identity string, keepsJournals bool) error {
	// The checks below need current metadata, and the leader's view of the members.
	if _, err := m.confirmHere(ctx); err != nil {
		return err
	}
	if err := m.awaitMayRemove(ctx, identity); err != nil {
		return err
	}
	if keepsJournals {
		if err := m.sealJournaled(ctx, identity); err != nil {
			return err
		}
	}
	if _, err := m.Propose(ctx, fsm.NewRemoveNode(identity)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove node %s: %w", identity, err)
	}
	m.logger.Info("a node is removed from the cluster", "identity", identity)
	return m.run(ctx, func() error { return m.backend.removeServer(identity) })
}

// awaitMayRemove is mayRemove, but gives a new leader time to hear from the other voters.
func (m *Member) awaitMayRemove(ctx context.Context, identity string) error {
	for {
		err := m.mayRemove(ctx, identity)
		if _, few := errors.AsType[*QuorumError](err); !few || time.Since(m.group.leaderSince()) > healthyHeartbeats*m.config.Heartbeat {
			return err
		}
		select {
		case <-time.After(pollInterval):
		case <-m.closing:
			return ErrClosed
		case <-ctx.Done():
			return err
		}
	}
}

// mayRemove checks that the node exists, and that a healthy majority remains without it. If it
// is this leader, mayRemove transfers leadership and returns a *NotLeaderError.
func (m *Member) mayRemove(ctx context.Context, identity string) error {
	known := false
	m.View(func(s *fsm.State) { _, known = s.Node(identity) })
	voter := false
	var voters, healthy int // of the other nodes
	for _, s := range m.backend.servers() {
		self := string(s.ID) == identity
		known = known || self
		switch {
		case s.Suffrage != raft.Voter:
		case self:
			voter = true
		default:
			voters++
			if m.healthy(s.ID) {
				healthy++
			}
		}
	}
	switch {
	case !known:
		return fmt.Errorf("node %s: %w", identity, fs.ErrNotExist)
	case !voter:
		return nil
	case voters == 0:
		return &MemberError{Identity: identity, Reason: "is the only voter: it can't be removed"}
	case healthy < voters/2+1:
		return &QuorumError{Identity: identity, Well: healthy, Voters: voters}
	case identity == m.me.Identity:
		if err := m.TransferLeader(ctx, ""); err != nil {
			return err
		}
		return &NotLeaderError{Leader: m.Leader()}
	}
	return nil
}
