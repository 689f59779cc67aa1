package cluster

import (
	"context"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/wpd-io/wpd/cluster/raftstream"
	"github.com/wpd-io/wpd/fsm"
)

// Role is what a member may do in the group.
type Role string

// The roles. A member that is staging becomes a voter once it has caught up.
const (
	RoleVoter    Role = "voter"
	RoleNonVoter Role = "non-voter"
	RoleStaging  Role = "staging"
)

// MemberInfo describes a member of the Raft group. Only the leader knows Contact, Index and
// Trails of other members.
type MemberInfo struct {
	Identity string
	Name     string
	Raft     string // its Raft address
	Role     Role
	Leader   bool
	// Contact is when it last responded; zero if unknown.
	Contact time.Time
	// Index is its last Raft index at that time, and Trails is how far that is behind this
	// member's. Both are 0 if unknown.
	Index, Trails uint64
}

// Leader returns the identity of the leader that this member knows of, or "".
func (m *Member) Leader() string {
	identity, _ := m.leader()
	return identity
}

// Leads reports whether Raft considers this member the leader. It may be deposed already; only
// a Confirm proves that it is not.
func (m *Member) Leads() bool { return m.leads() }

// Members returns the members in this node's Raft configuration, in the order in which they
// were added.
func (m *Member) Members() []MemberInfo {
	leader := m.Leader()
	own, _ := m.backend.contact(raft.ServerID(m.me.Identity)) // always known
	last := own.last
	var out []MemberInfo
	for _, s := range m.backend.servers() {
		identity := string(s.ID)
		i := MemberInfo{Identity: identity, Name: nameOf(identity), Role: roleOf(s), Leader: identity == leader}
		if a, ok := raftstream.ParseAddr(s.Address); ok {
			i.Raft = a.HostPort
		}
		if c, ok := m.backend.contact(s.ID); ok {
			i.Contact, i.Index, i.Trails = c.at, c.last, last-min(last, c.last)
		}
		out = append(out, i)
	}
	return out
}

func roleOf(s raft.Server) Role {
	switch s.Suffrage {
	case raft.Voter:
		return RoleVoter
	case raft.Nonvoter:
		return RoleNonVoter
	}
	return RoleStaging
}

// healthyHeartbeats times Config.Heartbeat is how long a member may be silent and still count
// as healthy. A healthy member responds five to ten times per Config.Heartbeat.
const healthyHeartbeats = 2

// healthy reports whether a member responds to this leader. A member that is known to have
// crashed, or that fails its checks, is not healthy, however recent its last response.
func (m *Member) healthy(id raft.ServerID) bool {
	c, ok := m.backend.contact(id)
	responds := ok && time.Since(c.at) < healthyHeartbeats*m.config.Heartbeat
	return responds && !m.leaseTable.crashed(string(id)) && !m.leaseTable.failing(string(id))
}

// Snapshot writes the metadata to w, with everything that was committed before the call. The
// output ends in a checksum, and fsm.Restore reads it.
func (m *Member) Snapshot(ctx context.Context, w io.Writer) error {
	frozen, err := m.Freeze(ctx)
	if err != nil {
		return err
	}
	_, err = frozen.WriteTo(w)
	return err
}

// Freeze returns what Snapshot would write. Its time does not depend on the size of the metadata.
func (m *Member) Freeze(ctx context.Context) (*fsm.Frozen, error) {
	if err := m.Confirm(ctx); err != nil {
		return nil, err
	}
	return m.FreezeApplied()
}

// FreezeApplied is Freeze for what this member has applied. It needs no leader.
func (m *Member) FreezeApplied() (*fsm.Frozen, error) {
	snap, err := m.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	return snap.(*snapshot).frozen, nil
}

// LastUrgent returns an applied raft index after which no command has protected data, as a hold
// or a fork does. The bucket should soon have a checkpoint that reaches it. The bucket has all
// commands of a stateless member, so there it only bounds the records that a start must read.
func (m *Member) LastUrgent() uint64 { return m.backend.lastUrgent() }
