package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"
)

// Demote takes the vote from a drained node, so that it can stop although the other voters
// are no majority: one of two, for example. It demotes all other draining voters first,
// because they may have been told that they can stop. A demoted node gets its vote back
// when it no longer drains.
//
// A member that does not lead returns a *NotLeaderError. So does a draining leader, after it
// has transferred leadership. The error is a *QuorumError if too few of the remaining voters
// respond, and a *MemberError if the node has not reported that it is drained.
func (m *Member) Demote(ctx context.Context, identity string) error {
	standings, err := m.Standings(ctx)
	if err != nil {
		return err
	}
	draining := make(map[string]bool)
	drained := false
	for _, s := range standings {
		draining[s.Identity] = s.Alive && s.Report.Draining
		if s.Identity == identity && draining[identity] && s.Report.Logs == 0 {
			drained = true
		}
	}
	if !drained {
		return &MemberError{Identity: identity, Reason: "has not reported that it is drained"}
	}
	var leaving, last []raft.ServerID
	var staying []raft.Server
	healthy := 0
	for _, s := range m.backend.servers() {
		switch id := string(s.ID); {
		case s.Suffrage != raft.Voter:
		case id == identity:
			last = append(last, s.ID)
		case draining[id] && m.healthy(s.ID):
			leaving = append(leaving, s.ID)
		case draining[id]: // unhealthy: demoted first, so that no later step needs its vote
			leaving = slices.Insert(leaving, 0, s.ID)
		default:
			staying = append(staying, s)
			if m.healthy(s.ID) {
				healthy++
			}
		}
	}
	if healthy <= len(staying)/2 {
		return &QuorumError{Identity: identity, Well: healthy, Voters: len(staying)}
	}
	if draining[m.me.Identity] {
		return errors.Join(&NotLeaderError{}, m.run(ctx, func() error { return m.group.transfer(staying) }))
	}
	for _, id := range append(leaving, last...) {
		if err := m.run(ctx, func() error { return m.group.raft.DemoteVoter(id, 0, enqueueTimeout).Error() }); err != nil {
			return fmt.Errorf("demote node %s: %w", id, m.group.raftError(err))
		}
		m.logger.Info("a draining node no longer votes", "identity", id)
	}
	return nil
}
