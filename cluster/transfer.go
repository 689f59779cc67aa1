package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

var errNoTarget = errors.New("the target of the transfer is not replicating the leader's raft log: it is down, cut off, or waits for its disk")

// TransferLeader transfers leadership to the voter with an identity, or to any voter if
// identity is empty. It returns once this member no longer leads. A member that does not lead
// returns a *NotLeaderError. Other errors are a *MemberError if there is no such voter,
// ErrBusy, ErrClosed, ErrFailed, an error that the voter is not replicating, and Raft's own.
// After those, this member may still lead.
func (m *Member) TransferLeader(ctx context.Context, identity string) error {
	if err := m.usable(ctx); err != nil {
		return err
	}
	if !m.leads() {
		return &NotLeaderError{Leader: m.Leader()}
	}
	if identity == m.me.Identity {
		return nil
	}
	targets := withoutServer(votersAmong(m.backend.servers()), m.me.Identity)
	if identity != "" {
		targets = slices.DeleteFunc(targets, func(s raft.Server) bool { return string(s.ID) != identity })
	}
	switch {
	case len(targets) == 0 && identity != "":
		return &MemberError{Identity: identity, Reason: "is not a voter, so it can't lead"}
	case len(targets) == 0:
		return &MemberError{Identity: m.me.Identity, Reason: "is the only voter: no other one can lead"}
	}
	err := m.run(ctx, func() error { return m.group.transfer(targets) })
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return &NotLeaderError{Leader: m.Leader()}
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return ErrBusy
	}
	return fmt.Errorf("transfer leadership: %w", err)
}

// stepAside transfers leadership to a live voter that is neither draining nor sick, if there is one.
// A voter that is short of space reports that it is draining.
func (m *Member) stepAside(why string) {
	ctx, cancel := context.WithTimeout(m.life, 2*m.config.Heartbeat)
	defer cancel()
	standings, err := m.Standings(ctx)
	if err != nil {
		return // it no longer leads
	}
	verdicts := Verdicts(m)
	for _, s := range m.group.otherVoters() {
		identity := string(s.ID)
		_, sick := verdicts[identity]
		staying := slices.ContainsFunc(standings, func(x Standing) bool { return x.Identity == identity && x.Alive && !x.Report.Draining })
		if sick || !staying {
			continue
		}
		err := m.TransferLeader(ctx, identity)
		if err == nil {
			m.metrics.abdications.Inc()
			m.logger.Error(why+"; it has transferred leadership", "to", identity)
			return
		}
		m.logger.Warn(why+", and it could not transfer leadership", "to", identity, "err", err)
	}
}

// voters returns the voters of Raft's latest configuration.
func (g *raftBackend) voters() []raft.Server { return votersAmong(g.servers()) }

// otherVoters returns the other voters.
func (g *raftBackend) otherVoters() []raft.Server { return withoutServer(g.voters(), g.me.Identity) }

func votersAmong(servers []raft.Server) []raft.Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
}

// withoutServer deletes a server from the slice.
func withoutServer(servers []raft.Server, identity string) []raft.Server {
	return slices.DeleteFunc(servers, func(s raft.Server) bool { return string(s.ID) == identity })
}

// transfer hands leadership to the most up-to-date of the targets that are replicating. It
// waits up to Config.Heartbeat for one to do so.
//
// Raft 1.7.3 would try any target, and commit nothing meanwhile. Worse, it cannot abort a
// second attempt on a target whose replication is stalled. If the leader is deposed during
// that attempt, it refuses all proposals whenever it leads again. An attempt lasts one
// Config.Heartbeat, so requiring replication within the last half of one rules out a second
// attempt.
func (g *raftBackend) transfer(targets []raft.Server) error {
	timeout := time.NewTimer(g.config.Heartbeat)
	defer timeout.Stop()
	for {
		changed := g.leadership.wait()
		if !g.leads() {
			return raft.ErrNotLeader
		}
		target, updated := g.followers.furthest(targets, time.Now().Add(-g.config.Heartbeat/2))
		if target != nil {
			return g.raft.LeadershipTransferToServer(target.ID, target.Address).Error()
		}
		select {
		case <-updated:
		case <-changed:
		case <-timeout.C:
			return errNoTarget
		case <-g.closing:
			return ErrClosed
		}
	}
}
