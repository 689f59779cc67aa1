package cluster

import (
	"context"
	"errors"

	"github.com/hashicorp/raft"
)

func (g *raftBackend) confirm(ctx context.Context) (term uint64, err error) {
	for {
		// A leader does not know the commit index until it has committed an entry of its own
		// term, here a barrier (Raft thesis, 6.4).
		term = g.raft.CurrentTerm()
		switch {
		case !g.leads():
			err = g.confirmRaftError(raft.ErrNotLeader)
		case g.barrierTerm.Load() == term:
			err = g.verify(ctx, term)
		default:
			err = g.barrier(term)
		}
		if err != nil || g.raft.CurrentTerm() == term {
			return term, err
		}
	}
}

// verify confirms that this member still leads in a term in which it has committed a barrier.
// It then waits until all earlier commits are applied.
func (g *raftBackend) verify(ctx context.Context, term uint64) error {
	commit, since := g.raft.CommitIndex(), g.followers.lastSent()
	if err := g.raft.VerifyLeader().Error(); err != nil {
		return g.confirmRaftError(err)
	}
	// VerifyLeader is not enough (see followerTracker), but it has triggered the heartbeats
	// whose responses are awaited here.
	err := g.whileLeading(ctx, term, func() (bool, <-chan struct{}) {
		servers := g.raft.GetConfiguration().Configuration().Servers
		return g.followers.majority(servers, raft.ServerID(g.me.Identity), term, since)
	})
	if err != nil {
		return err
	}
	// The watermark reaches the commit index, because every entry after the barrier raises it:
	// commands, configurations and further barriers.
	return g.whileLeading(ctx, term, func() (bool, <-chan struct{}) {
		applied, raised := g.machine.applied.load()
		return applied >= commit, raised
	})
}

// whileLeading waits until done returns true. It calls done again whenever the channel that
// done returned is closed. It fails if this member stops leading in the term.
func (g *raftBackend) whileLeading(ctx context.Context, term uint64, done func() (bool, <-chan struct{})) error {
	for {
		changed := g.leadership.wait()
		yes, progress := done()
		if err := g.failure(); yes || err != nil {
			return err
		}
		if !g.leads() || g.raft.CurrentTerm() != term {
			return &NotLeaderError{}
		}
		select {
		case <-progress:
		case <-changed:
		case <-g.closing:
			return ErrClosed
		case <-g.failed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// barrier commits an empty entry, and waits until all earlier entries are applied.
func (g *raftBackend) barrier(term uint64) error {
	future := g.raft.Barrier(enqueueTimeout)
	if err := future.Error(); err != nil {
		return g.confirmRaftError(err)
	}
	g.machine.applied.raise(future.(raft.IndexFuture).Index())
	if g.raft.CurrentTerm() == term {
		g.barrierTerm.Store(term)
	}
	return g.failure()
}

// confirmRaftError converts a Raft error for a confirmation, which is always safe to repeat.
func (g *raftBackend) confirmRaftError(err error) error {
	if errors.Is(err, raft.ErrLeadershipLost) {
		return &NotLeaderError{}
	}
	return confirmError(g.raftError(err))
}
