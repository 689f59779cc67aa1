package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
	autopilot "github.com/hashicorp/raft-autopilot"

	"github.com/wpd-io/wpd/cluster/raftlog"
	"github.com/wpd-io/wpd/cluster/raftstream"
)

// leaderLoop runs autopilot and reconciles raft's configuration whenever this member
// leads. It runs until the member closes or fails. Every change needs a majority, so a
// deposed leader that still runs it does no harm.
func (m *Member) leaderLoop() {
	tick := time.NewTicker(m.config.Autopilot.Interval)
	defer tick.Stop()
	ap := autopilot.New(m.group.raft, &autopilotDelegate{m},
		autopilot.WithLogger(raftlog.New(m.logger)),
		autopilot.WithPromoter(&promoter{m: m}),
		autopilot.WithUpdateInterval(m.config.Autopilot.Interval),
		autopilot.WithReconcileInterval(m.config.Autopilot.Interval))
	ctx, cancel := context.WithCancel(m.life)
	defer cancel()
	ledTerm := uint64(0) // the term in which it leads; 0: it does not
	for {
		changed := m.leadership.wait()
		term := uint64(0)
		if m.leads() {
			term = m.group.raft.CurrentTerm()
		}
		if term != ledTerm { // a new term restarts autopilot, even if no loss of leadership was seen
			if ledTerm != 0 {
				<-ap.Stop()
				m.group.ledSince.Store(nil)
			}
			if ledTerm = term; ledTerm != 0 {
				now := time.Now()
				m.group.ledSince.Store(&now)
				ap.Start(ctx)
			}
		}
		select {
		case <-changed:
			continue
		case <-tick.C:
		case <-m.failed:
			<-ap.Stop()
			return
		case <-m.closing:
			<-ap.Stop()
			return
		}
		if ledTerm != 0 {
			m.group.reconcileServers()
		}
	}
}

// reconcileServers makes raft's configuration agree with the metadata. It finishes the
// removals of an earlier leader and updates changed addresses.
func (g *raftBackend) reconcileServers() {
	servers := g.servers()
	g.followers.retain(servers)
	for _, s := range servers {
		n := g.roster.node(string(s.ID))
		var err error
		switch {
		case n == nil:
		case n.Removed:
			err = g.run(g.life, func() error { return g.removeServer(n.Identity) })
		case n.Raft != "" && n.Raft == g.latestRaftAddress(n.Identity) && s.Address != raftstream.Addr{Identity: n.Identity, HostPort: n.Raft}.Server():
			err = g.addServer(g.life, n.Identity, n.Raft)
		}
		if err != nil {
			g.logger.Info("the raft group could not be changed, trying again", "identity", s.ID, "err", err)
			return
		}
	}
}

// leaderSince returns when this member became leader, or the current time if leaderLoop
// has not noticed yet.
func (g *raftBackend) leaderSince() time.Time {
	if t := g.ledSince.Load(); t != nil {
		return *t
	}
	return time.Now()
}

// silence returns the time since a member last responded, or since this member became leader
// if that is later.
func (g *raftBackend) silence(id raft.ServerID) time.Duration {
	since := g.leaderSince()
	if c, ok := g.contact(id); ok && c.at.After(since) {
		since = c.at
	}
	return time.Since(since)
}
