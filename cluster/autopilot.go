package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"
)

// trailingLogsMax is how many Raft entries a member may lag and still count as healthy.
const trailingLogsMax = 256

// autopilotDelegate gives raft-autopilot the state of the members, and removes dead ones for
// it. It implements autopilot.ApplicationIntegration.
type autopilotDelegate struct{ m *Member }

// AutopilotConfig implements autopilot.ApplicationIntegration.
func (p *autopilotDelegate) AutopilotConfig() *autopilot.Config {
	c := p.m.config
	return &autopilot.Config{
		CleanupDeadServers:      c.Autopilot.RemoveDeadAfter > 0,
		LastContactThreshold:    healthyHeartbeats * c.Heartbeat,
		MaxTrailingLogs:         trailingLogsMax,
		ServerStabilizationTime: c.Autopilot.Stable,
	}
}

// NotifyState implements autopilot.ApplicationIntegration.
func (p *autopilotDelegate) NotifyState(s *autopilot.State) {
	healthy := 0
	for _, server := range s.Servers {
		if server.Health.Healthy {
			healthy++
		}
	}
	p.m.metrics.members.Set(float64(len(s.Servers)))
	p.m.metrics.membersHealthy.Set(float64(healthy))
	p.m.metrics.tolerance.Set(float64(s.FailureTolerance))
}

// FetchServerStats implements autopilot.ApplicationIntegration. Heartbeat responses carry all
// the statistics except the term of a member's last entry, for which the current term stands
// in. That can only affect when a member is promoted.
func (p *autopilotDelegate) FetchServerStats(_ context.Context, servers map[raft.ServerID]*autopilot.Server) map[raft.ServerID]*autopilot.ServerStats {
	out := make(map[raft.ServerID]*autopilot.ServerStats, len(servers))
	for id := range servers {
		stats := &autopilot.ServerStats{LastContact: p.m.group.silence(id), LastTerm: p.m.group.raft.CurrentTerm()}
		if c, ok := p.m.group.contact(id); ok {
			stats.LastIndex = c.last
		}
		out[id] = stats
	}
	return out
}

// KnownServers implements autopilot.ApplicationIntegration.
func (p *autopilotDelegate) KnownServers() map[raft.ServerID]*autopilot.Server {
	m := p.m
	out := make(map[raft.ServerID]*autopilot.Server)
	for _, s := range m.group.servers() {
		n := m.group.roster.node(string(s.ID))
		if n != nil && n.Removed {
			continue // reconcileServers removes it from Raft's configuration
		}
		server := &autopilot.Server{
			ID: s.ID, Name: nameOf(string(s.ID)), Address: s.Address, RaftVersion: int(raft.ProtocolVersionMax),
			NodeStatus: autopilot.NodeAlive, NodeType: autopilot.NodeVoter, IsLeader: string(s.ID) == m.me.Identity && m.leads(),
		}
		if n != nil {
			server.Version = n.Version
		}
		if m.group.silence(s.ID) > m.config.Autopilot.RemoveDeadAfter && m.config.Autopilot.RemoveDeadAfter > 0 {
			server.NodeStatus = autopilot.NodeFailed
		}
		out[s.ID] = server
	}
	return out
}

// RemoveFailedServer implements autopilot.ApplicationIntegration.
func (p *autopilotDelegate) RemoveFailedServer(s *autopilot.Server) {
	m := p.m
	m.spawn(func() {
		ctx, cancel := context.WithTimeout(m.life, enqueueTimeout)
		defer cancel()
		if err := m.Remove(ctx, string(s.ID)); err != nil {
			m.logger.Warn("a dead node could not be removed, trying again", "identity", s.ID, "err", err)
			return
		}
		m.logger.Warn("removed a node that was unreachable for too long", "identity", s.ID, "after", m.config.Autopilot.RemoveDeadAfter)
	})
}

// promoter lets package suffrage decide which members vote.
type promoter struct {
	autopilot.StablePromoter
	m *Member
}

// CalculatePromotionsAndDemotions implements autopilot.Promoter. With an odd number of voters,
// autopilot demotes a dead one before it promotes, as suffrage requires.
func (p *promoter) CalculatePromotionsAndDemotions(c *autopilot.Config, s *autopilot.State) (changes autopilot.RaftChanges) {
	m := p.m
	var members []voteMember
	for _, server := range m.group.servers() {
		x := voteMember{ID: string(server.ID), Voter: server.Suffrage == raft.Voter, Leader: string(server.ID) == m.me.Identity}
		known := s.Servers[server.ID]
		if known == nil || known.HasVotingRights() != x.Voter {
			return changes // autopilot has not seen the last change yet
		}
		if n := m.group.roster.node(x.ID); n != nil {
			x.Zone = n.Zone
		}
		if x.Healthy, x.For = known.Health.Healthy, m.group.silence(server.ID); x.Healthy {
			x.For = time.Since(known.Health.StableSince)
		}
		members = append(members, x)
	}
	next := votePolicy{Voters: m.config.Autopilot.Voters, Stable: s.ServerStabilizationTime(c), Staying: m.staying}.next(members)
	if next.Demote != "" {
		changes.Demotions = []raft.ServerID{raft.ServerID(next.Demote)}
	}
	for _, id := range next.Promote {
		changes.Promotions = append(changes.Promotions, raft.ServerID(id))
	}
	return changes
}

// staying reports whether the leader knows that a member holds a lease and is not draining.
func (m *Member) staying(identity string) bool {
	ctx, cancel := context.WithTimeout(m.life, m.config.Autopilot.Interval)
	defer cancel()
	all, err := m.Standings(ctx)
	return err == nil && slices.ContainsFunc(all, func(s Standing) bool {
		return s.Identity == identity && s.Alive && !s.Report.Draining
	})
}
