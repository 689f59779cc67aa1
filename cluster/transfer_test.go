package cluster

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

// Hand-overs to a member whose disk hangs come to nothing, and leave nothing behind.
func TestHandOverToHungMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, disks := newTown(t), slowDisks{}
		old, hung, third := w.trio(disks.install)
		m := old.m()
		disks[hung.name].next.Store(int64(4 * time.Second))
		proposeAt(t, old, "hangs")
		for range 2 {
			require.Error(t, m.TransferLeader(t.Context(), hung.m().Identity()))
			time.Sleep(time.Millisecond)
		}
		require.Positive(t, hung.m().group.logBusy.elapsed())
		heartbeat(t, third.m(), m, m.group.raft.CurrentTerm()+1)
		time.Sleep(time.Minute)
		require.NoError(t, w.leader(old, hung, third).m().TransferLeader(t.Context(), m.Identity()))
		proposeAt(t, old, "goes-on")
	})
}

// A member can answer between two attempts without emptying Raft's queue for it, for example while it catches up.
func TestSecondHandOverToHungMemberBlocksNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w, disks := newTown(t), slowDisks{}
		old, hung, third := w.trio(disks.install)
		m, target := old.m(), hung.m().Identity()
		term := m.group.raft.CurrentTerm()
		disks[hung.name].next.Store(int64(4 * time.Second))
		proposeAt(t, old, "hangs")
		for range 2 {
			m.group.followers.replicated(raft.ServerID(target))
			require.Error(t, m.TransferLeader(t.Context(), target))
			time.Sleep(time.Millisecond)
		}
		proposeAt(t, old, "meanwhile")
		require.Positive(t, hung.m().group.logBusy.elapsed(), "the leader commits while the member still hangs")

		time.Sleep(10 * time.Second)
		require.True(t, m.group.transfers.hasFailed(raft.ServerID(target), term))
		require.Equal(t, term, m.group.raft.CurrentTerm())
		require.NoError(t, m.TransferLeader(t.Context(), target))
		require.Same(t, hung, w.leader(old, hung, third))
		proposeAt(t, hung, "goes-on")
	})
}

// A member that is gone has as long a raft log as any, where nothing is proposed.
func TestHandOverPassesTheDead(t *testing.T) {
	for dead := range 2 {
		bubble.Test(t, func(t *testing.T) {
			w := newTown(t)
			old, second, third := w.trio()
			others := []*townNode{second, third}
			identity := others[dead].m().Identity()
			others[dead].close()
			time.Sleep(time.Second)
			require.ErrorIs(t, old.m().TransferLeader(t.Context(), identity), errNoTarget)
			require.NoError(t, old.m().TransferLeader(t.Context(), ""))
			require.Same(t, others[1-dead], w.leader(old, second, third))
		})
	}
}
