package cluster

import (
	"fmt"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/cluster/raftstore"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// compact makes members take a snapshot, and keep nothing of their raft logs.
func compact(t *testing.T, nodes ...*townNode) {
	t.Helper()
	for _, n := range nodes {
		r := n.m().group.raft
		c := r.ReloadableConfig()
		c.TrailingLogs = 0
		require.NoError(t, r.ReloadConfig(c))
		require.NoError(t, r.Snapshot().Error())
	}
}

func newestSnapshot(t *testing.T, n *townNode) *raft.SnapshotMeta {
	t.Helper()
	all, err := n.m().group.stores.Snapshots.List()
	require.NoError(t, err)
	require.NotEmpty(t, all, "%s has no snapshot", n.name)
	return all[0]
}

// byInstall returns a leader, and a member that has a snapshot of its and then a command.
func (w *town) byInstall(change ...func(*Config)) (leader, behind *townNode) {
	leader, behind, third := w.trio(change...)
	behind.close()
	proposeAt(w.t, third, "a")
	compact(w.t, leader, third)
	w.startAll(behind)
	proposeAt(w.t, behind, "b")
	require.Equal(w.t, newestSnapshot(w.t, leader).Index, newestSnapshot(w.t, behind).Index)
	return leader, behind
}

// deposed returns a member that is partitioned with so many commands that were never
// committed, and the leader of the two others, who have a snapshot in place of those entries.
func (w *town) deposed(commands int) (old, leader *townNode) {
	old, second, third := w.trio()
	before := old.m().group.raft.LastIndex()
	old.isolate(true)
	var wg sync.WaitGroup
	for i := range commands {
		wg.Go(func() {
			c := fsm.NewCreateLog(fmt.Sprint("never-", i), fsm.LogConfig{EntryBytesMax: 1 << 20}, 7)
			_, _ = old.m().Propose(w.t.Context(), c) // what became of them is looked at below
		})
	}
	wg.Wait()
	require.Equal(w.t, before+uint64(commands), old.m().group.raft.LastIndex())
	leader = w.leader(second, third)
	proposeAt(w.t, leader, "a")
	w.eventually(func() bool { return second.m().Applied() == third.m().Applied() })
	compact(w.t, second, third)
	// A leader repeats an unanswered request for as long as it leads. This one's has entries from
	// before the compaction, which would replace the uncommitted ones ahead of the snapshot.
	next := second
	if leader == second {
		next = third
	}
	to := next.m()
	require.NoError(w.t, leader.m().group.raft.LeadershipTransferToServer(raft.ServerID(to.Identity()), to.group.streams.Self().Server()).Error())
	return old, w.leader(next)
}

func TestRestartAfterInstall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newTown(t)
		_, behind := w.byInstall(func(c *Config) { c.Dir, c.wrap = t.TempDir(), nil })
		behind.close()
		w.startAll(behind)
		require.Equal(t, []string{"a", "b"}, logNames(behind.m()))
	})
}

// What a member has in its raft log, it sends to others as committed when it leads. Its
// own commands end before the snapshot, with it, and behind it.
func TestInstallOverUncommitted(t *testing.T) {
	ends := map[int]bool{}
	for commands := 1; commands <= 8; commands++ {
		bubble.Test(t, func(t *testing.T) {
			w := newTown(t)
			old, leader := w.deposed(commands)
			ends[int(old.m().group.raft.LastIndex())-int(newestSnapshot(t, leader).Index)] = true
			old.isolate(false)
			w.eventually(func() bool { return old.m().Leader() == leader.m().Identity() })
			proposeAt(t, old, "b")
			require.Equal(t, []string{"a", "b"}, logNames(old.m()))
			for i := range old.m().group.raft.LastIndex() {
				var entry raft.Log
				if old.stores.Logs.GetLog(i+1, &entry) == nil {
					require.NotContains(t, string(entry.Data), "never-", "entry %d", i+1)
				}
			}
		})
	}
	require.Subset(t, ends, map[int]bool{-1: true, 0: true, 1: true})
}

// A leader that had no answer to the first entries behind a snapshot sends them again.
func TestEntriesAgainAfterInstall(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, behind := newTown(t).byInstall()
		from, to, s := leader.m(), behind.m(), newestSnapshot(t, behind)
		var first raft.Log
		require.NoError(t, from.group.stores.Logs.GetLog(s.Index+1, &first))
		var answer raft.AppendEntriesResponse
		require.NoError(t, from.group.transport.AppendEntries(raft.ServerID(to.Identity()), to.group.streams.Self().Server(), &raft.AppendEntriesRequest{
			RPCHeader: from.group.rpcHeader(), Term: from.group.raft.CurrentTerm(), PrevLogEntry: s.Index, PrevLogTerm: s.Term, Entries: []*raft.Log{&first},
		}, &answer))
		require.True(t, answer.Success)
	})
}

// A snapshot that its sender had given up arrives after the second try, and what followed it.
func TestLateSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		leader, behind := newTown(t).byInstall()
		from, to := leader.m(), behind.m()
		term := from.group.raft.CurrentTerm()
		for _, sent := range []uint64{term, term - 1} {
			s, data, err := from.group.stores.Snapshots.Open(newestSnapshot(t, leader).ID)
			require.NoError(t, err)
			var answer raft.InstallSnapshotResponse
			require.NoError(t, from.group.transport.InstallSnapshot(raft.ServerID(to.Identity()), to.group.streams.Self().Server(), &raft.InstallSnapshotRequest{
				RPCHeader: from.group.rpcHeader(), SnapshotVersion: s.Version, Term: sent, LastLogIndex: s.Index, LastLogTerm: s.Term,
				Configuration: raft.EncodeConfiguration(s.Configuration), ConfigurationIndex: s.ConfigurationIndex, Size: s.Size,
			}, &answer, data))
			require.Equal(t, sent == term, answer.Success)
			require.Equal(t, term, answer.Term)
			require.Equal(t, []string{"a", "b"}, logNames(to))
		}
	})
}

// A crash between a snapshot and the deletion of what it supersedes; and a raft log that
// went on behind the snapshot without that deletion.
func TestStartWithSuperseded(t *testing.T) {
	for name, after := range map[string][]string{"crash": nil, "hole": {"b"}} {
		t.Run(name, func(t *testing.T) {
			dir, b := t.TempDir(), newBucket()
			m := open(t, dir, b)
			propose(t, m, "a")
			require.NoError(t, m.group.raft.Snapshot().Error())
			covered, _ := m.group.covered.load()
			for _, log := range after {
				propose(t, m, log)
			}
			require.NoError(t, m.Close())
			withStores(t, dir, func(s *raftstore.Stores) { require.NoError(t, s.Logs.DeleteRange(covered-1, covered)) })

			m = open(t, dir, b)
			require.Equal(t, append([]string{"a"}, after...), logNames(m))
			first, err := m.group.stores.Logs.FirstIndex()
			require.NoError(t, err)
			require.Equal(t, covered+1, first)
		})
	}
}

// A member's own snapshot supersedes nothing: others may need the entries.
func TestOwnSnapshotKeepsLog(t *testing.T) {
	m := open(t, t.TempDir(), newBucket())
	propose(t, m, "a")
	require.NoError(t, m.group.raft.Snapshot().Error())
	require.NoError(t, m.group.stores.Logs.GetLog(1, new(raft.Log)))
}

func TestSkipCovered(t *testing.T) {
	request := func(prev, commit uint64, entries ...uint64) raft.AppendEntriesRequest {
		r := raft.AppendEntriesRequest{PrevLogEntry: prev, PrevLogTerm: min(prev, 1), LeaderCommitIndex: commit, Entries: []*raft.Log{}}
		for _, index := range entries {
			r.Entries = append(r.Entries, &raft.Log{Index: index})
		}
		return r
	}
	for name, c := range map[string]struct{ sent, want raft.AppendEntriesRequest }{
		"within":       {request(2, 9, 3, 4), request(0, 4)},
		"across":       {request(4, 9, 5, 6), request(0, 6, 6)},
		"right behind": {request(5, 6, 6, 7), request(0, 6, 6, 7)},
		"empty":        {request(5, 9), request(0, 5)},
		"further on":   {request(6, 9, 7), request(6, 9, 7)},
	} {
		skipCovered(&c.sent, 5)
		require.Equal(t, c.want, c.sent, name)
	}
}
