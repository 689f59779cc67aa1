package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/node"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// twoRounds is the time in which a follower begins and ends a round.
const twoRounds = 2 * mirror.IntervalDefault

func (w *mirrorWorld) promoteWith(c mirror.Config) (mirror.Status, error) {
	m := w.mirror(c)
	defer m.Close()
	err := m.Promote(w.Context(), 0)
	return m.Status(), err
}

func TestMirrorPromoteRefusesGroupsBehind(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1)
		w.from.produce("t", 0, "a b c")
		w.from.commit("trial", "t", 1)
		w.catchUp()
		w.to.commit("trial", "t", 1)
		w.from.commit("trial", "t", 3)
		w.from.commit("running", "t", 2) // in wpd it has a member, and no offset
		askSide[kmsg.Response](w.to, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: "running"})
		require.Zero(w, askSide[*kmsg.JoinGroupResponse](w.to, &kmsg.JoinGroupRequest{
			Version: 3, Group: "running", SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000, ProtocolType: "consumer",
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}).ErrorCode)

		err := w.promote()
		require.ErrorIs(w, err, mirror.ErrGroupBehind)
		assert.ErrorContains(w, err, `"running" in t, where partition 0 has no offset in wpd and 2 at the source`)
		assert.ErrorContains(w, err, `"trial" in t, where partition 0 is at 1 in wpd and at 3 at the source`)
		_, err = w.to.send("t", 0, recordtest.Encode(0, recordtest.Values("early")...))
		require.Error(w, err, "a refused promotion has promoted the topic")

		_, err = w.to.admin.Groups().DeleteGroup(w.Context(), &logv1.DeleteGroupRequest{Name: "trial"})
		require.NoError(w, err)
		s, err := w.promoteWith(mirror.Config{AcceptGroupsBehind: true})
		require.NoError(w, err)
		assert.Equal(w, "3m", w.to.committed("trial"))
		require.Len(w, s.Groups.Kept, 1)
		assert.NotEmpty(w, s.Groups.Kept[0].Behind)
	})
}

func TestMirrorLeavesDeletedPromotedTopics(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		for _, name := range []string{"erased", "other", "trashed"} {
			w.from.CreateTopic(name, 1)
			w.from.produce(name, 0, "a")
		}
		f := w.follow()
		w.awaitSame("erased")
		w.awaitSame("trashed")
		_, err := w.promoteWith(mirror.Config{Topics: source.Patterns{"erased", "trashed"}})
		require.NoError(w, err)
		w.to.produce("trashed", 0, "b")
		w.awaitSlowly("the promotion", func() bool { return f.topic("erased").State == mirror.Promoted })
		require.NoError(w, w.to.Client().SetTrashWindow(w.Context(), 0))
		require.NoError(w, w.to.admin.DeleteTopic(w.Context(), "erased", 0))
		require.NoError(w, w.to.Client().SetTrashWindow(w.Context(), time.Hour))
		require.NoError(w, w.to.admin.DeleteTopic(w.Context(), "trashed", 0))
		require.NoError(w, w.to.admin.DeleteTopic(w.Context(), "other", 0))
		w.awaitSame("other")
		time.Sleep(twoRounds)
		assert.Nil(w, w.to.contents("erased"))
		assert.Equal(w, mirror.Promoted, f.topic("trashed").State)

		f.kill()
		f = w.follow()
		w.awaitSlowly("the stop", func() bool { return f.topic("trashed").State == mirror.Stopped })
		assert.ErrorIs(w, f.topic("trashed").Err, mirror.ErrTrashed)
		_, err = w.to.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: "trashed"})
		require.NoError(w, err)
		assert.Len(w, w.to.contents("trashed")[0].Records, 2)
	})
}

func TestMirrorKeepsIdleGroups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		shortRetention := func(c *node.Config) { c.Kafka.GroupRetention = time.Minute }
		w := &mirrorWorld{t, newMirrorSide(t, 1), mirrorSideOf(t, kafkatest.Start(t, 1, shortRetention))}
		w.from.CreateTopic("t", 1)
		w.from.produce("t", 0, "a b c")
		w.from.commit("idle", "t", 2)
		w.from.commit("trial", "t", 2)
		w.catchUp()
		w.to.commit("trial", "t", 1)
		f := w.follow()
		w.awaitSlowly("a round", func() bool { return len(f.Status().Groups.Kept) == 1 })
		expiry := func() int64 {
			answer, err := w.to.admin.Groups().GetGroup(t.Context(), &logv1.GetGroupRequest{Name: "idle"})
			require.NoError(t, err)
			return answer.GetGroup().GetExpiresMicros()
		}
		before := expiry()
		time.Sleep(twoRounds)
		assert.Equal(t, before, expiry(), "offsets that wpd has were sent again")

		for _, name := range []string{"idle", "trial"} {
			_, err := w.to.admin.Groups().DeleteGroup(t.Context(), &logv1.DeleteGroupRequest{Name: name})
			require.NoError(t, err)
		}
		time.Sleep(twoRounds)
		assert.Equal(t, "2m", w.to.committed("trial"))
		for range 8 {
			require.Greater(t, expiry(), time.Now().UnixMicro())
			time.Sleep(twoRounds)
		}
	})
}

func TestMirrorAloneAddsPartitions(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1)
		w.from.CreateTopic("other", 1)
		f := w.follow()
		w.awaitSame("t")
		_, err := w.to.admin.GrowTopic(w.Context(), "t", 2)
		require.ErrorContains(w, err, "is a mirror's copy")
		grow := &kmsg.CreatePartitionsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}}
		require.NotZero(w, askSide[*kmsg.CreatePartitionsResponse](w.to, grow).Topics[0].ErrorCode)

		copied, _, err := w.to.admin.Topic(w.Context(), "t")
		require.NoError(w, err)
		service := w.to.Client().Service().Imports()
		_, err = service.Create(w.Context(), importing.Spec{Name: "t", Source: copied.GetImportSource(), Topic: true, First: []wpd.LSN{1, 1}})
		require.NoError(w, err)
		w.awaitSlowly("the stop", func() bool { return f.topic("t").State == mirror.Stopped })
		assert.ErrorContains(w, f.topic("t").Err, "the copy has 2 partitions and cannot lose any, and the source has only 1")
		require.ErrorIs(w, w.promote(), mirror.ErrDiverged)

		_, err = w.from.admin.GrowTopic(w.Context(), "t", 2)
		require.NoError(w, err)
		w.from.produce("t", 1, "a")
		w.awaitSame("t")
		require.NoError(w, w.promote())
		_, err = w.to.admin.GrowTopic(w.Context(), "t", 3)
		require.NoError(w, err)
	})
}
