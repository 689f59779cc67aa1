package cluster

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/gossip"
	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/cluster/raftstream"
	"github.com/wpd-io/wpd/segment/checked"
)

// raftBackend keeps the log in a Raft group. It owns the data directory, the connections of Raft
// and gossip, and what a leader knows of its followers.
type raftBackend struct {
	*core

	// Member.openRaft sets these in this order, and close releases them in reverse.
	dir       *dataDir // nil: in memory
	stores    *raftstore.Stores
	founders  []checked.Founder // the first voters, if this boot must bootstrap Raft
	gossip    *gossip.Gossip    // nil on a node without a network, as are the next two
	streams   *raftstream.Layer
	verifier  *peerVerifier
	transport raftTransport
	raft      *raft.Raft // set before ready is closed

	covered           watermark // the index of the newest snapshot
	logBusy, workBusy stall     // time the current Raft log write and the current apply
	roster            roster
	followers         followerTracker
	transfers         transfers
	ledSince          atomic.Pointer[time.Time] // when it became leader; nil while it does not lead
	mutedSince        atomic.Pointer[time.Time] // when the watchdog closed Raft's connections; nil while they are open

	// barrierTerm is the last term in which this member committed a barrier as leader.
	barrierTerm atomic.Uint64
}

func (g *raftBackend) submit(command []byte) (index uint64, _ response, _ error) {
	future := g.raft.Apply(wrapEnvelope(command), enqueueTimeout)
	if err := future.Error(); err != nil {
		return 0, response{}, g.raftError(err)
	}
	return future.Index(), future.Response().(response), nil
}

// raftError classifies a Raft error as "nothing was done" or "outcome unknown".
func (g *raftBackend) raftError(err error) error {
	switch {
	case errors.Is(err, raft.ErrNotLeader), errors.Is(err, raft.ErrLeadershipTransferInProgress):
		_, leader := g.raft.LeaderWithID()
		return &NotLeaderError{Leader: string(leader)}
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return ErrBusy
	}
	return &UncertainError{Err: err}
}

func (g *raftBackend) leads() bool { return g.started() && g.raft.State() == raft.Leader }

func (g *raftBackend) leader() string {
	_, id := g.raft.LeaderWithID()
	return string(id)
}

func (g *raftBackend) servers() []raft.Server {
	if g.raft == nil { // Raft's goroutines start before raft.NewRaft returns
		return nil
	}
	return g.raft.GetConfiguration().Configuration().Servers
}

func (g *raftBackend) contact(id raft.ServerID) (followerStatus, bool) {
	if string(id) == g.me.Identity {
		return followerStatus{at: time.Now(), last: g.raft.LastIndex()}, true
	}
	if !g.leads() {
		return followerStatus{}, false
	}
	return g.followers.get(id)
}

func (g *raftBackend) removeServer(identity string) error {
	if err := g.raft.RemoveServer(raft.ServerID(identity), 0, enqueueTimeout).Error(); err != nil {
		return fmt.Errorf("remove %s from the raft group: %w", identity, g.raftError(err))
	}
	return nil
}

func (g *raftBackend) lastUrgent() uint64 { return g.machine.lastUrgent() }

func (g *raftBackend) close() error {
	var errs []error
	// The transport is closed first, so that no unstored vote is sent: see raftstore.FailStop.
	if g.transport != nil {
		errs = append(errs, g.transport.Close())
	} else if g.streams != nil {
		errs = append(errs, g.streams.Close())
	}
	g.signalClosing()
	if g.gossip != nil {
		errs = append(errs, g.gossip.Close())
	}
	// Calls in flight must end before Raft does, because Raft never answers the requests that
	// are queued when it shuts down.
	g.running.Wait()
	if g.raft != nil {
		errs = append(errs, g.raft.Shutdown().Error())
	}
	g.metrics.Unregister()
	if g.stores != nil && g.failure() == nil {
		errs = append(errs, g.stores.CloseClean())
	} else if g.stores != nil {
		errs = append(errs, raftstore.Guard(g.stores.Close))
	}
	if g.dir != nil {
		errs = append(errs, g.dir.close())
	}
	return errors.Join(errs...)
}
