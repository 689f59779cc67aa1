package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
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

// transfers is the state of a member's leadership transfers.
type transfers struct {
	running atomic.Bool
	// failed has the targets of Raft's transfers that failed in term. Only the running attempt uses the two.
	failed []raft.ServerID
	term   uint64
}

func (t *transfers) hasFailed(id raft.ServerID, term uint64) bool {
	return t.term == term && slices.Contains(t.failed, id)
}

func (t *transfers) noteFailure(id raft.ServerID, term uint64) {
	if t.term != term {
		t.term = term
		t.failed = nil
	}
	t.failed = append(t.failed, id)
}

// transfer hands leadership to the most up-to-date of the targets that are replicating. It
// waits up to Config.Heartbeat for one to do so. Raft would try any target, and commit nothing meanwhile.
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
			if err := g.attemptTransfer(*target); !errors.Is(err, errNoTarget) {
				return err
			}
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

// attemptTransfer returns errNoTarget if the target must first catch up.
//
// Raft 1.7.3 gets one attempt for each target in a term. A failed attempt may leave a request in the
// target's replication queue, which has one place. Raft cannot abort a second attempt that finds it
// taken, and refuses all proposals until the target replicates, or for ever if the leader is
// deposed first. So later attempts bypass Raft's transfer.
func (g *raftBackend) attemptTransfer(target raft.Server) error {
	t := &g.transfers
	if !t.running.CompareAndSwap(false, true) {
		return raft.ErrLeadershipTransferInProgress
	}
	defer t.running.Store(false)
	if t.hasFailed(target.ID, g.raft.CurrentTerm()) {
		return g.transferDirectly(target)
	}
	err := g.raft.LeadershipTransferToServer(target.ID, target.Address).Error()
	if err != nil {
		// The term is read afterwards, so that it is not below the one in which Raft made the attempt.
		t.noteFailure(target.ID, g.raft.CurrentTerm())
	}
	return err
}

// transferDirectly tells the target to start an election, and waits up to Config.Heartbeat to be
// deposed. Proposals go on meanwhile. If one overtakes the request, the target may lose, and an
// ordinary election follows.
func (g *raftBackend) transferDirectly(target raft.Server) error {
	if status, _ := g.followers.get(target.ID); status.last < g.raft.LastIndex() {
		return errNoTarget
	}
	request := &raft.TimeoutNowRequest{RPCHeader: g.rpcHeader()}
	if err := g.transport.TimeoutNow(target.ID, target.Address, request, &raft.TimeoutNowResponse{}); err != nil {
		return fmt.Errorf("ask %s to start an election: %w", target.ID, err)
	}
	timeout := time.NewTimer(g.config.Heartbeat)
	defer timeout.Stop()
	for {
		changed := g.leadership.wait()
		if !g.leads() {
			return nil
		}
		select {
		case <-changed:
		case <-timeout.C:
			return fmt.Errorf("%s has not started an election before the timeout", target.ID)
		case <-g.closing:
			return ErrClosed
		}
	}
}
