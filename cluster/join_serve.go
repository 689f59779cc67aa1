package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/gossip"
	"github.com/wpd-io/wpd/cluster/raftstream"
	"github.com/wpd-io/wpd/fsm"
)

// ServeJoin handles Peers.Join. The leader adds the node as a non-voter, or updates its
// address.
//
// A node whose data directory was wiped comes back with the same name and a new identity. If
// the old identity's lease has expired and it no longer responds, ServeJoin removes it as
// Remove does: the request is the only evidence that it will not return. While the old
// identity is alive, the new one is refused.
//
// It returns ErrNotLeader, ErrBusy, ErrClosed, ErrFailed or an *UncertainError; a
// *RefusedError for a malformed request; or a *QuorumError if removing the old identity would
// leave too few voters. The request may be repeated after any error.
func (m *Member) ServeJoin(ctx context.Context, r JoinRequest) (Joined, error) {
	if m.config.inBucket() {
		return Joined{}, &RefusedError{Reason: "this node is stateless, and cannot have company: wpd cluster convert makes it the first node of a cluster"}
	}
	if !m.config.networked() {
		return Joined{}, &RefusedError{Reason: "this node runs without a cluster and has no address for raft"}
	}
	if err := checkJoin(r); err != nil {
		return Joined{}, err
	}
	select {
	case m.joining <- struct{}{}:
		defer func() { <-m.joining }()
	case <-ctx.Done():
		return Joined{}, context.Cause(ctx)
	}
	term, err := m.confirmHere(ctx)
	if err != nil {
		return Joined{}, err
	}
	if answer, err := m.admitJoin(ctx, term, r); answer.Refusal != RefusalNone || err != nil {
		return answer, err
	}
	return Joined{}, m.group.addServer(ctx, r.Identity, r.Raft)
}

func checkJoin(r JoinRequest) error {
	err := fsm.CheckNodeName("identity", r.Identity)
	switch {
	case err != nil:
	case r.Name == "" || r.Name != nameOf(r.Identity):
		err = &fsm.InvalidError{Field: "name", Reason: fmt.Sprintf("%.300q does not belong to identity %s", r.Name, r.Identity)}
	case r.Raft == "" || len(r.Raft) > gossip.AddressMax:
		err = &fsm.InvalidError{Field: "raft address", Reason: fmt.Sprintf("has %d bytes, the range is 1 to %d", len(r.Raft), gossip.AddressMax)}
	default:
		return nil
	}
	return &RefusedError{Reason: err.Error()}
}

// admitJoin decides whether a node may join, and removes dead members with its name. This
// member must be the confirmed leader of the term.
func (m *Member) admitJoin(ctx context.Context, term uint64, r JoinRequest) (Joined, error) {
	removed, name := false, ""
	m.View(func(s *fsm.State) {
		if n, ok := s.Node(r.Identity); ok {
			removed = n.Removed
		}
		if n, ok := s.NodeByName(r.Name); ok {
			name = n.Identity
		}
	})
	if removed {
		return Joined{Refusal: RefusalRemoved}, nil
	}
	shown, err := bucketHasBoot(ctx, m.config.Bucket, m.me.Cluster, r.Identity, bootID{r.Boot, r.Nonce})
	if err != nil {
		m.logger.Warn("a node that asks to join could not be looked up in the bucket", "identity", r.Identity, "err", err)
		return Joined{}, ErrBusy
	}
	if !shown {
		return Joined{Refusal: RefusalBucket}, nil
	}
	if m.group.tooOldToJoin(r) {
		return Joined{Refusal: RefusalLevel}, nil
	}
	for _, holder := range m.group.sameName(r, name) {
		switch alive, err := m.alive(term, holder); {
		case err != nil:
			return Joined{}, err
		case alive:
			return Joined{Refusal: RefusalName, Holder: holder}, nil
		}
		if err := m.remove(ctx, holder, false); err != nil {
			return Joined{}, err
		}
		m.logger.Warn("a node was replaced by a new one of its name", "identity", holder, "by", r.Identity)
	}
	return Joined{}, nil
}

// tooOldToJoin reports whether a new node does not know the cluster's feature level, and logs that. Such a node would
// stop at the first command that it does not know, after it had become a member or had replaced one.
func (g *raftBackend) tooOldToJoin(r JoinRequest) bool {
	member := slices.ContainsFunc(g.servers(), func(s raft.Server) bool { return string(s.ID) == r.Identity })
	var level uint64
	g.machine.view(func(s *fsm.State) { level = max(s.Cluster().Feature, fsm.LevelServed) })
	if member || r.FeatureLevelMax >= level {
		return false
	}
	g.logger.Warn("refused a node whose version does not know the cluster's feature level: upgrade it", "identity", r.Identity, "feature_level", level)
	return true
}

// sameName returns the other members with the joining node's name: the one in the metadata,
// and any in Raft's configuration that never registered a boot.
func (g *raftBackend) sameName(r JoinRequest, registered string) (out []string) {
	if registered != "" && registered != r.Identity {
		out = append(out, registered)
	}
	for _, s := range g.servers() {
		id := string(s.ID)
		if id != registered && id != r.Identity && nameOf(id) == r.Name {
			out = append(out, id)
		}
	}
	return out
}

// alive reports whether a member may still hold a lease, or has responded to Raft within one
// TTL. Observations from earlier terms do not count, so in a new term every member is alive
// for a TTL. It returns a *NotLeaderError if the term is over.
func (m *Member) alive(term uint64, identity string) (alive bool, err error) {
	if identity == m.me.Identity {
		return true, nil
	}
	t := m.leaseTable
	err = t.inTerm(term, func() error {
		now := t.clock.now().mono
		alive = t.aliveLocked(identity, now) || now-t.since < t.ttl
		return nil
	})
	return alive || m.group.silence(raft.ServerID(identity)) < m.config.TTL, err
}

// addServer adds a server to Raft's configuration as a non-voter, or updates its address.
func (g *raftBackend) addServer(ctx context.Context, identity, at string) error {
	id, address := raft.ServerID(identity), raftstream.Addr{Identity: identity, HostPort: at}.Server()
	add := g.raft.AddNonvoter
	for _, s := range g.servers() {
		if s.ID != id {
			continue
		}
		if s.Address == address {
			return nil
		}
		if s.Suffrage == raft.Voter {
			add = g.raft.AddVoter // for a voter, this only changes the address
		}
	}
	g.logger.Info("a node is put into the raft group", "identity", identity, "addr", at)
	return g.run(ctx, func() error {
		if err := add(id, address, 0, enqueueTimeout).Error(); err != nil {
			return g.raftError(err)
		}
		return nil
	})
}
