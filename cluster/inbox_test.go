package cluster

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// slowDisks are the disks of a town, as Config.Write sees them, by the names of nodes.
type slowDisks map[string]*slowDisk

type slowDisk struct {
	next atomic.Int64 // how long the next write takes, in ns
}

func (all slowDisks) install(c *Config) {
	d := &slowDisk{}
	all[c.Name] = d
	c.Write = func(write func() error) error {
		time.Sleep(time.Duration(d.next.Swap(0)))
		return write()
	}
}

// trio forms a group of three that has nothing to do.
func (w *town) trio(change ...func(*Config)) (leader, second, third *townNode) {
	nodes := w.form(3, change...)
	time.Sleep(10 * time.Second)
	leader = w.leader(nodes...)
	nodes = slices.DeleteFunc(nodes, func(n *townNode) bool { return n == leader })
	return leader, nodes[0], nodes[1]
}

// heartbeat gives a member a heartbeat in another's name, whatever the network does.
func heartbeat(t *testing.T, from, to *Member, term uint64) (answer raft.AppendEntriesResponse) {
	require.NoError(t, to.group.transport.AppendEntries(raft.ServerID(to.Identity()), to.group.streams.Self().Server(),
		&raft.AppendEntriesRequest{RPCHeader: from.group.rpcHeader(), Term: term}, &answer))
	return answer
}

// Two entries of one index and one term are the same to raft. So a leader that hears of
// its successor must not write under the successor's term: that would never be replaced.
func TestDeposedLeaderWritesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		old, next, _ := newTown(t).trio()
		m := old.m()
		term, last := m.group.raft.CurrentTerm(), m.group.raft.LastIndex()
		old.isolate(true)
		require.True(t, heartbeat(t, next.m(), m, term+1).Success)
		require.Error(t, m.group.raft.Barrier(0).Error())
		var entry raft.Log
		require.NoError(t, old.stores.Logs.GetLog(m.group.raft.LastIndex(), &entry))
		require.Equal(t, term, entry.Term)
		require.Equal(t, last, entry.Index)
	})
}

// A hand-over takes too long, the leader commits some more and stops. Only the third
// member can be elected now, and it needs the heir's vote.
func TestElectionAfterSlowHandOver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, disks := newTown(t), slowDisks{}
		old, heir, third := w.trio(disks.install)
		disks[heir.name].next.Store(int64(2 * time.Second))
		require.ErrorContains(t, old.m().TransferLeader(t.Context(), heir.m().Identity()), "timeout")
		require.Equal(t, raft.Candidate, heir.m().group.raft.State())
		proposeAt(t, old, "last")
		old.close()
		require.Same(t, third, w.leader(heir, third))
		proposeAt(t, heir, "goes-on")
	})
}

// The same, where the heir was a candidate already when it was told to become one.
func TestElectionAfterHandOverToCandidate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTown(t)
		old, heir, third := w.trio()
		m := heir.m()
		heir.isolate(true)
		w.eventually(func() bool { return m.group.raft.State() == raft.Candidate })
		require.NoError(t, m.group.transport.TimeoutNow(raft.ServerID(m.Identity()), m.group.streams.Self().Server(),
			&raft.TimeoutNowRequest{RPCHeader: old.m().group.rpcHeader()}, &raft.TimeoutNowResponse{}))
		heartbeat(t, old.m(), m, m.group.raft.CurrentTerm())
		w.eventually(func() bool { return m.Leader() == old.m().Identity() })
		require.Equal(t, raft.Candidate, m.group.raft.State())
		proposeAt(t, old, "last")
		old.close()
		heir.isolate(false)
		require.Same(t, third, w.leader(heir, third))
		proposeAt(t, heir, "goes-on")
	})
}

// Leases rest on heartbeats, so those must not wait for the disks of followers.
func TestHeartbeatsPassSlowDisks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, disks := newTown(t), slowDisks{}
		leader, second, third := w.trio(disks.install)
		m := leader.m()
		term := m.group.raft.CurrentTerm()
		disks[second.name].next.Store(int64(4 * time.Second))
		disks[third.name].next.Store(int64(4 * time.Second))
		written := make(chan error, 1)
		go func() { written <- m.group.barrier(term) }()
		time.Sleep(3 * time.Second)
		_, err := m.confirmHere(t.Context())
		require.NoError(t, err)
		require.Positive(t, min(second.m().group.logBusy.elapsed(), third.m().group.logBusy.elapsed()), "both still write")
		require.NoError(t, <-written)
		time.Sleep(10 * time.Second)
		require.Equal(t, term, m.group.raft.CurrentTerm())
	})
}

func TestHeartbeatOfEarlierTerm(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, second, third := newTown(t).trio()
		term := second.m().group.raft.CurrentTerm()
		answer := heartbeat(t, third.m(), second.m(), term-1)
		require.False(t, answer.Success)
		require.Equal(t, term, answer.Term)
	})
}
