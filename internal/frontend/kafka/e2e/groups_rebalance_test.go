package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
)

func TestRebalance(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		a, b := w.member("g"), w.member("g")
		require.Equal(w, "Dead", a.describe().State)
		w.settle(a)
		require.NoError(w, a.commit(1))

		b.beginJoin()
		require.Equal(w, kerr.RebalanceInProgress, a.heartbeat())
		require.NoError(w, a.commit(2), "a member commits before it gives up its partitions")
		stale := a.at(0)
		a.beginJoin()
		require.Len(w, a.endJoin().Members, 2)
		require.Empty(w, b.endJoin().Members)
		require.Equal(w, kerr.RebalanceInProgress, a.commit(3), "it has no assignment yet")
		require.NoError(w, b.Send(b.syncRequest()))
		_, err := a.sync(a, b)
		require.NoError(w, err)
		require.Equal(w, assignment(1), kafkatest.Ask[*kmsg.SyncGroupResponse](b.Conn, nil).MemberAssignment)
		require.Equal(w, kerr.IllegalGeneration, stale.commit(4))
		require.Equal(w, kerr.IllegalGeneration, stale.heartbeat())
		require.Equal(w, kerr.UnknownMemberID, w.member("g").commit(5), "the group has members")
		require.Equal(w, map[string]int64{"t/0": 2}, b.committed())
		d := a.describe()
		require.Equal(w, []any{"Stable", "range", b.id, assignment(1)}, []any{d.State, d.Protocol, d.Members[1].MemberID, d.Members[1].MemberAssignment})
		require.Equal(w, []string{"g"}, w.listed("stable"))
		require.Empty(w, w.listed("Empty"))

		b.beginJoin()
		require.Equal(w, a.generation, b.endJoin().Generation, "a follower that repeats its join starts no rebalance")
		b.topics = []string{"t", "u"} // as a cooperative member does that has given up partitions
		w.settle(b, a)
		require.EqualValues(w, 3, a.generation)

		require.Equal(w, kerr.NonEmptyGroup, a.delete())
		b.leave()
		require.Equal(w, kerr.UnknownMemberID, b.commit(6))
		w.settle(a)
		a.leave()
		require.Equal(w, kerr.UnknownMemberID, a.commit(7))
		require.Equal(w, "Empty", a.describe().State)
		c := w.member("g")
		w.settle(c)
		require.Greater(w, c.generation, a.generation)
		c.leave()
		require.NoError(w, c.delete())
		require.Equal(w, kerr.GroupIDNotFound, c.delete())
		require.Empty(w, c.committed())
		require.Empty(w, w.listed())
	})
}

func TestMembersThatStopAreRemoved(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		// beat sends heartbeats until one gives the error, and returns how long that took.
		beat := func(m *member, until error) time.Duration {
			began := time.Now()
			for m.heartbeat() != until {
				require.Less(w, time.Since(began), 5*time.Minute)
				time.Sleep(time.Second)
			}
			return time.Since(began).Round(5 * time.Second)
		}
		a, silent := w.member("g"), w.member("g")
		w.settle(a, silent)
		require.EqualValues(w, 1, a.generation, "members that start together need one rebalance")
		require.Equal(w, sessionTimeout, beat(a, kerr.RebalanceInProgress))
		require.Equal(w, kerr.UnknownMemberID, silent.commit(1))
		w.settle(a)

		b := w.member("g")
		b.beginJoin()
		require.Equal(w, rebalanceTimeout, beat(a, kerr.UnknownMemberID), "it is alive, but does not join")
		require.Len(w, b.endJoin().Members, 1, "a member that waits needs no heartbeats")
		require.Equal(w, rebalanceTimeout, beat(b, kerr.UnknownMemberID), "the leader sends no assignments")
		require.Equal(w, "Empty", b.describe().State)

		c, gone := w.member("g"), w.member("g")
		w.settle(c)
		old := gone.joinRequest()
		old.Version = 3
		require.NoError(w, gone.Send(old))
		beat(c, kerr.RebalanceInProgress)
		require.NoError(w, gone.Close())
		time.Sleep(time.Second)
		w.settle(c) // without the member that never learned its id
	})
}

func TestStaticMembers(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		static := func(instance string) *member {
			m := w.member("g")
			m.instance = &instance
			return m
		}
		a, b := static("a"), static("b")
		w.settle(a, b)
		again := static("a")
		joined := w.join(again)
		require.True(w, joined.SkipAssignment)
		require.Equal(w, a.generation, again.generation)
		got, err := again.sync()
		require.NoError(w, err)
		require.Equal(w, assignment(0), got)
		require.NoError(w, b.heartbeat(), "no rebalance")
		require.Equal(w, kerr.FencedInstanceID, a.commit(1))
		require.Equal(w, kerr.FencedInstanceID, a.tryJoin(a.joinRequest()))

		a = static("a")
		old := a.joinRequest()
		old.Version = 5
		require.NoError(w, a.Send(old))
		require.Equal(w, again.id, a.endJoin().LeaderID, "an older client must not take itself for the leader")

		b = static("b")
		b.topics = []string{"other"}
		w.settle(a, b)
		require.EqualValues(w, 2, a.generation, "other topics need a rebalance")

		left := kafkatest.Ask[*kmsg.LeaveGroupResponse](a.Conn, &kmsg.LeaveGroupRequest{Version: 5, Group: "g", Members: []kmsg.LeaveGroupRequestMember{
			{InstanceID: new("b")}, {InstanceID: new("c")},
		}})
		require.Equal(w, []int16{0, kerr.UnknownMemberID.Code}, []int16{left.Members[0].ErrorCode, left.Members[1].ErrorCode})
		w.settle(a)
	})
}

func TestProtocols(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		a, b, c := w.member("g"), w.member("g"), w.member("g")
		a.protocols, b.protocols, c.protocols = []string{"x", "range", "sticky"}, []string{"sticky", "range", "sticky"}, []string{"x", "sticky", "range"}
		require.Equal(w, "sticky", *w.join(a, b, c).Protocol)
		other := w.member("g")
		connect := other.joinRequest()
		connect.ProtocolType, connect.Version = "connect", 3
		require.Equal(w, kerr.InconsistentGroupProtocol, other.tryJoin(connect))
		other.protocols = []string{"x"}
		require.Equal(w, kerr.InconsistentGroupProtocol, other.tryJoin(other.joinRequest()))

		other = w.member("connect: a/b")
		connect.Group, connect.Protocols[0].Metadata = other.group, []byte("opaque")
		require.NoError(w, other.Send(connect))
		require.Equal(w, "opaque", string(other.endJoin().Members[0].ProtocolMetadata))
	})
}
