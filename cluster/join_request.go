package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/gossip"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/cluster/raftstream"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

const (
	// joinInterval is how often a starting node sends a join request, and pollInterval how
	// often it checks whether it has become a member.
	joinInterval = 500 * time.Millisecond
	pollInterval = 20 * time.Millisecond
	// joinTimeout bounds one join request to one member.
	joinTimeout = 5 * time.Second
)

// awaitMembership returns once this node is a member of a group, a leader is known, and
// all that was committed before is applied here.
func (m *Member) awaitMembership(ctx context.Context) error {
	if err := m.openGroup(ctx); err != nil {
		return err
	}
	j := joiner{g: m.group, began: time.Now()}
	for {
		leader, changed := m.leader()
		if leader != "" && m.group.isMember() {
			return m.Confirm(ctx)
		}
		if err := j.step(ctx, leader); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-time.After(pollInterval):
		case <-m.failed:
			return m.Err()
		case <-ctx.Done():
			return fmt.Errorf("wait for a leader: %w", context.Cause(ctx))
		}
	}
}

// openGroup starts gossip and the background loops of a networked member.
func (m *Member) openGroup(ctx context.Context) error {
	if !m.config.networked() {
		return nil
	}
	if !m.group.gossip.Started() {
		if err := m.group.announce(ctx, gossip.Meta{Cluster: m.me.cluster, Boot: m.boot.Number}); err != nil {
			return err
		}
	}
	m.spawn(m.group.watchMembership)
	m.spawn(m.leaderLoop)
	m.spawn(m.group.watchdog)
	return m.group.electSelf()
}

// electSelf starts an election at once if this member is the only server. Raft would otherwise
// wait for a full election timeout.
func (g *raftBackend) electSelf() error {
	servers := g.servers()
	if len(servers) != 1 || string(servers[0].ID) != g.me.Identity {
		return nil
	}
	header := g.rpcHeader()
	return g.transport.TimeoutNow(servers[0].ID, g.streams.Self().Server(),
		&raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{RPCHeader: header})
}

func (g *raftBackend) isMember() bool {
	return slices.ContainsFunc(g.servers(), func(s raft.Server) bool { return string(s.ID) == g.me.Identity })
}

// joiner sends join requests while a starting node waits for a leader. A new node asks to
// become a member, and a former member finds out whether it still is one.
type joiner struct {
	g        *raftBackend
	began    time.Time
	loggedAt time.Time
	askedAt  time.Time // when it last sent a request

	acceptedAt time.Time // when the leader first accepted one
}

func (j *joiner) step(ctx context.Context, leader string) error {
	g := j.g
	if !g.config.networked() || time.Since(j.askedAt) < joinInterval {
		return nil
	}
	if g.isMember() && time.Since(j.began) < 3*g.config.Heartbeat {
		return nil // an election takes a while
	}
	answer, err := g.requestJoin(ctx)
	if err == nil {
		j.askedAt = time.Now()
		if answer.Refusal == RefusalNone && leader == "" {
			j.warnIfNotContacted()
		}
		return j.refused(answer)
	}
	g.dialMembers()
	j.askedAt = time.Now()
	if j.logDue() {
		g.logger.Info("waiting for the cluster", "member", g.isMember(), "leader", leader, "seen", identities(g.gossip.Nodes()), "err", err)
	}
	return nil
}

// warnIfNotContacted is for a node that the leader has accepted, and that has not heard from it through Raft.
func (j *joiner) warnIfNotContacted() {
	if j.acceptedAt.IsZero() {
		j.acceptedAt = time.Now()
	}
	if time.Since(j.acceptedAt) >= waitLogEvery && j.logDue() {
		j.g.logger.Warn("the leader has accepted this node, but has not contacted it: check that the other nodes reach its Raft address",
			"addr", j.g.streams.Self().HostPort)
	}
}

// logDue reports whether the wait should be logged now, and notes that it is.
func (j *joiner) logDue() bool {
	if time.Since(j.began) < waitLogEvery || time.Since(j.loggedAt) < waitLogEvery {
		return false
	}
	j.loggedAt = time.Now()
	return true
}

// refused turns a refusal into an error. A taken name is retried for Config.Patience, because
// it becomes free when the lease of a dead holder expires.
func (j *joiner) refused(answer Joined) error {
	g := j.g
	switch answer.Refusal {
	case RefusalNone:
		return nil
	case RefusalRemoved:
		return g.removedError()
	case RefusalBucket:
		return &UnsharedBucketError{BucketURL: g.config.BucketURL, Key: fragment.BootKey(g.me.Identity, g.boot.Number), Writer: g.me.Identity}
	case RefusalLevel:
		return ErrTooOld
	case RefusalName:
		if time.Since(j.began) < g.config.Patience {
			return nil
		}
		return &NameTakenError{Name: g.me.Name, Holder: answer.Holder}
	}
	return fmt.Errorf("the leader does not take this node, for reason %d that this version of wpd does not know", answer.Refusal)
}

func (g *raftBackend) removedError() error {
	return &RemovedError{Identity: g.me.Identity, Dir: g.config.Dir}
}

// removed fails this member because it was removed.
func (g *raftBackend) removed() { g.fail(g.removedError()) }

var errNoMembers = errors.New("no member is known")

// requestJoin sends a join request to each known member in turn, until the leader answers.
func (g *raftBackend) requestJoin(ctx context.Context) (Joined, error) {
	r := JoinRequest{
		Identity: g.me.Identity, Name: g.me.Name, Raft: g.streams.Self().HostPort,
		Boot: g.boot.Number, Nonce: g.boot.nonce, FeatureLevelMax: fsm.FeatureLevel,
	}
	err := errNoMembers
	for _, to := range g.memberAddresses() {
		ctx, cancel := context.WithTimeout(ctx, joinTimeout)
		var answer Joined
		answer, err = g.config.Peers.Join(ctx, to, r)
		cancel()
		if err == nil {
			return answer, nil
		}
	}
	return Joined{}, err
}

// dialMembers completes Raft's handshake with each member and closes the connection. If this
// node was removed, the handshake says so even when no leader can be reached. Raft itself
// never dials from a non-voter.
func (g *raftBackend) dialMembers() {
	for _, s := range g.servers() {
		if string(s.ID) == g.me.Identity || g.failure() != nil {
			continue
		}
		if c, err := g.streams.Dial(g.raftAddress(string(s.ID)), raftstream.HelloTimeout); err == nil {
			_ = c.Close()
		}
	}
}

// memberAddresses returns where other members serve gRPC, as gossip and the
// metadata have it.
func (g *raftBackend) memberAddresses() (addrs []health.Callee) {
	add := func(identity, addr string) {
		to := health.Callee{Identity: identity, Addr: addr}
		if identity != g.me.Identity && addr != "" && !slices.Contains(addrs, to) {
			addrs = append(addrs, to)
		}
	}
	for _, n := range g.gossip.Nodes() {
		if n.Member && n.Cluster == g.me.cluster {
			add(n.Identity, n.GRPC)
		}
	}
	for _, n := range g.roster.all() {
		if !n.Removed {
			add(n.Identity, n.GRPC)
		}
	}
	return addrs
}

// raftAddress returns a member's Raft address: the one that its latest boot announced, or else
// the one in Raft's configuration.
func (g *raftBackend) raftAddress(identity string) raft.ServerAddress {
	if identity == g.me.Identity {
		return g.streams.Self().Server()
	}
	if at := g.latestRaftAddress(identity); at != "" {
		return raftstream.Addr{Identity: identity, HostPort: at}.Server()
	}
	select {
	case <-g.ready: // Raft's goroutines may call this just before g.raft is set
	case <-g.closing: // Open has failed, and g.raft is never set
		return raft.ServerAddress(identity)
	}
	for _, s := range g.servers() {
		if string(s.ID) == identity {
			return s.Address
		}
	}
	return raft.ServerAddress(identity)
}

// latestRaftAddress returns the raft address of a member's latest boot that gossip or the
// metadata know of; empty if neither does.
func (g *raftBackend) latestRaftAddress(identity string) string {
	gossiped, _ := g.gossip.Node(identity)
	n := g.roster.node(identity)
	if n != nil && n.Raft != "" && (gossiped.Raft == "" || gossiped.Boot != 0 && gossiped.Boot < n.Boot) {
		return n.Raft
	}
	return gossiped.Raft
}
