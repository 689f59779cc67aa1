package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/internal/gossip"
	"github.com/wpd-io/wpd/cluster/internal/raftstream"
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
	j := joiner{m: m, began: time.Now()}
	for {
		leader, changed := m.leader()
		if leader != "" && m.isMember() {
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
	if !m.gossip.Started() {
		if err := m.announce(ctx, gossip.Meta{Cluster: m.me.cluster, Boot: m.boot.Number}); err != nil {
			return err
		}
	}
	m.spawn(m.watchMembership)
	m.spawn(m.leaderLoop)
	m.spawn(m.watchdog)
	return m.electSelf()
}

// electSelf starts an election at once if this member is the only server. Raft would otherwise
// wait for a full election timeout.
func (m *Member) electSelf() error {
	servers := m.servers()
	if len(servers) != 1 || string(servers[0].ID) != m.me.Identity {
		return nil
	}
	header := m.rpcHeader()
	return m.transport.TimeoutNow(servers[0].ID, m.streams.Self().Server(),
		&raft.TimeoutNowRequest{RPCHeader: header}, &raft.TimeoutNowResponse{RPCHeader: header})
}

// servers returns raft's latest configuration.
func (m *Member) servers() []raft.Server {
	if m.raft == nil {
		return []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(m.statelessNode())}}
	}
	return m.raft.GetConfiguration().Configuration().Servers
}

func (m *Member) isMember() bool {
	return slices.ContainsFunc(m.servers(), func(s raft.Server) bool { return string(s.ID) == m.me.Identity })
}

// joiner sends join requests while a starting node waits for a leader. A new node asks to
// become a member, and a former member finds out whether it still is one.
type joiner struct {
	m        *Member
	began    time.Time
	loggedAt time.Time
	askedAt  time.Time // when it last sent a request

	acceptedAt time.Time // when the leader first accepted one
}

func (j *joiner) step(ctx context.Context, leader string) error {
	m := j.m
	if !m.config.networked() || time.Since(j.askedAt) < joinInterval {
		return nil
	}
	if m.isMember() && time.Since(j.began) < 3*m.config.Heartbeat {
		return nil // an election takes a while
	}
	answer, err := m.requestJoin(ctx)
	if err == nil {
		j.askedAt = time.Now()
		if answer.Refusal == RefusalNone && leader == "" {
			j.warnIfNotContacted()
		}
		return j.refused(answer)
	}
	m.dialMembers()
	j.askedAt = time.Now()
	if j.logDue() {
		m.logger.Info("waiting for the cluster", "member", m.isMember(), "leader", leader, "seen", identities(m.gossip.Nodes()), "err", err)
	}
	return nil
}

// warnIfNotContacted is for a node that the leader has accepted, and that has not heard from it through Raft.
func (j *joiner) warnIfNotContacted() {
	if j.acceptedAt.IsZero() {
		j.acceptedAt = time.Now()
	}
	if time.Since(j.acceptedAt) >= waitLogEvery && j.logDue() {
		j.m.logger.Warn("the leader has accepted this node, but has not contacted it: check that the other nodes reach its Raft address",
			"addr", j.m.streams.Self().HostPort)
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
	m := j.m
	switch answer.Refusal {
	case RefusalNone:
		return nil
	case RefusalRemoved:
		return m.removedError()
	case RefusalBucket:
		return &UnsharedBucketError{BucketURL: m.config.BucketURL, Key: fragment.BootKey(m.me.Identity, m.boot.Number), Writer: m.me.Identity}
	case RefusalLevel:
		return ErrTooOld
	case RefusalName:
		if time.Since(j.began) < m.config.Patience {
			return nil
		}
		return &NameTakenError{Name: m.me.Name, Holder: answer.Holder}
	}
	return fmt.Errorf("the leader does not take this node, for reason %d that this version of wpd does not know", answer.Refusal)
}

func (m *Member) removedError() error {
	return &RemovedError{Identity: m.me.Identity, Dir: m.config.Dir}
}

// removed fails this member because it was removed.
func (m *Member) removed() { m.fail(m.removedError()) }

var errNoMembers = errors.New("no member is known")

// requestJoin sends a join request to each known member in turn, until the leader answers.
func (m *Member) requestJoin(ctx context.Context) (Joined, error) {
	r := JoinRequest{
		Identity: m.me.Identity, Name: m.me.Name, Raft: m.streams.Self().HostPort,
		Boot: m.boot.Number, Nonce: m.boot.nonce, FeatureLevelMax: fsm.FeatureLevel,
	}
	err := errNoMembers
	for _, addr := range m.memberAddresses() {
		ctx, cancel := context.WithTimeout(ctx, joinTimeout)
		var answer Joined
		answer, err = m.config.Peers.Join(ctx, addr, r)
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
func (m *Member) dialMembers() {
	for _, s := range m.servers() {
		if string(s.ID) == m.me.Identity || m.Err() != nil {
			continue
		}
		if c, err := m.streams.Dial(m.raftAddress(string(s.ID)), raftstream.HelloTimeout); err == nil {
			_ = c.Close()
		}
	}
}

// memberAddresses returns where other members serve gRPC, as gossip and the
// metadata have it.
func (m *Member) memberAddresses() (addrs []string) {
	add := func(identity, addr string) {
		if identity != m.me.Identity && addr != "" && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	for _, n := range m.gossip.Nodes() {
		if n.Member && n.Cluster == m.me.cluster {
			add(n.Identity, n.GRPC)
		}
	}
	for _, n := range m.roster.all() {
		if !n.Removed {
			add(n.Identity, n.GRPC)
		}
	}
	return addrs
}

// raftAddress returns a member's Raft address: the one that its latest boot announced, or else
// the one in Raft's configuration.
func (m *Member) raftAddress(identity string) raft.ServerAddress {
	if identity == m.me.Identity {
		return m.streams.Self().Server()
	}
	if at := m.latestRaftAddress(identity); at != "" {
		return raftstream.Addr{Identity: identity, HostPort: at}.Server()
	}
	select {
	case <-m.ready: // Raft's goroutines may call this just before m.raft is set
	case <-m.closing: // Open has failed, and m.raft is never set
		return raft.ServerAddress(identity)
	}
	for _, s := range m.servers() {
		if string(s.ID) == identity {
			return s.Address
		}
	}
	return raft.ServerAddress(identity)
}

// latestRaftAddress returns the raft address of a member's latest boot that gossip or the
// metadata know of; empty if neither does.
func (m *Member) latestRaftAddress(identity string) string {
	gossiped, _ := m.gossip.Node(identity)
	n := m.roster.node(identity)
	if n != nil && n.Raft != "" && (gossiped.Raft == "" || gossiped.Boot != 0 && gossiped.Boot < n.Boot) {
		return n.Raft
	}
	return gossiped.Raft
}
