package cluster

import (
	"context"
	"time"
)

// leaderlessHeartbeats times Config.Heartbeat is how long a member goes without a leader
// before it asks whether it is still a member.
const leaderlessHeartbeats = 5

// watchMembership runs until the member closes or fails. It fails the member if this node was
// removed, and drops the Raft connections of other removed nodes. If it hears from no leader,
// it asks the other members: a node that was removed during a partition would otherwise never
// find out.
func (g *raftBackend) watchMembership() {
	tick := time.NewTicker(g.config.Heartbeat)
	defer tick.Stop()
	dropped := make(map[string]bool)
	for {
		_, changed := g.machine.applied.load()
		if !g.applyRemovals(dropped) {
			return
		}
		select {
		case <-changed:
			continue
		case <-tick.C:
		case <-g.failed:
			return
		case <-g.closing:
			return
		}
		if g.leads() || time.Since(g.raft.LastContact()) < leaderlessHeartbeats*g.config.Heartbeat {
			continue
		}
		ctx, cancel := context.WithTimeout(g.life, joinTimeout)
		answer, err := g.requestJoin(ctx)
		cancel()
		switch {
		case err != nil:
			g.dialMembers()
		case answer.Refusal == RefusalRemoved:
			g.removed()
			return
		}
	}
}

// applyRemovals refreshes the roster and disconnects removed nodes. It returns false if this
// node was removed.
func (g *raftBackend) applyRemovals(dropped map[string]bool) bool {
	g.machine.view(g.roster.refresh)
	for identity, n := range g.roster.all() {
		switch {
		case !n.Removed || dropped[identity]:
		case identity == g.me.Identity:
			g.removed()
			return false
		default:
			dropped[identity] = true
			g.streams.Drop(identity)
		}
	}
	return true
}
