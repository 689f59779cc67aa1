package e2e

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/topics"
)

func TestMirrorKeepsOffsets(t *testing.T) {
	t.Parallel()
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 4, "retention.ms", "86400000", "max.message.bytes", "3000000")
		w.from.produce("t", 0, "a b c")
		w.from.begin("t", "aborted")(false)
		w.from.begin("t", "committed")(true)
		w.from.begin("t", "last")(false)
		for _, records := range [][]recordtest.Record{recordtest.Awkward(), {{Time: 5, Value: bytes.Repeat([]byte("x"), 2<<20)}}} {
			_, err := w.from.send("t", 1, recordtest.Encode(0, records...))
			require.NoError(w, err)
		}
		w.from.produce("t", 2, "d e")
		require.NoError(w, w.from.log("t", 0).Trim(w.Context(), 2)) // within a batch
		require.NoError(w, w.from.log("t", 2).Trim(w.Context(), 3)) // all of it
		w.from.CreateTopic("table", 1, "cleanup.policy", "compact")
		w.from.produce("table", 0, "k=1 l=1 m=1")
		w.from.produce("table", 0, "l=2")
		_, err := w.from.Client().RunGC(w.Context())
		require.NoError(w, err)
		require.Len(w, w.from.contents("table")[0].Records, 3)
		w.from.commit("g", "t", 2)
		w.from.commit("ahead", "table", 99)

		s := w.catchUp()
		w.requireSame("t")
		w.requireSame("table")
		assert.Equal(w, "86400000", w.to.setting("t", "retention.ms"))
		assert.Equal(w, "compact", w.to.setting("table", "cleanup.policy"))
		assert.Equal(w, []string{"ahead", "g"}, s.Groups.Copied)
		assert.Equal(w, "2m", w.to.committed("g"))
		assert.Equal(w, "4", w.to.committed("ahead"))
		_, err = w.to.send("t", 3, recordtest.Encode(0, recordtest.Values("early")...))
		require.Error(w, err)

		w.from.produce("t", 0, "f")
		require.NoError(w, w.from.log("t", 0).Trim(w.Context(), 4))
		assert.EqualValues(w, 1, w.catchUp().Topics[0].Records)
		w.requireSame("t")
	})
}

func TestMirrorRetentionCountsFromTimestamps(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1)
		for _, age := range []time.Duration{3 * time.Hour, time.Minute, 4 * time.Hour, -24 * time.Hour} {
			_, err := w.from.send("t", 0, recordtest.Encode(0, recordtest.Record{Time: time.Now().Add(-age).UnixMilli(), Value: []byte("v")}))
			require.NoError(w, err)
		}
		w.copy(mirror.Config{Settings: topics.Values{"retention.ms": "7200000"}})
		w.requireSame("t")
		_, err := w.to.Client().RunGC(w.Context())
		require.NoError(w, err)
		assert.Equal(w, w.from.contents("t")[0].Records[1:], w.to.contents("t")[0].Records)
		info, err := w.to.log("t", 0).Info(w.Context())
		require.NoError(w, err)
		assert.False(w, info.LastAppend.After(time.Now()), "a timestamp in the future has become the log's time")
	})
}

func TestMirrorFollows(t *testing.T) {
	t.Parallel()
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1)
		for round := range 4 { // each kill comes at another stage
			f := w.follow()
			w.from.produce("t", 0, fmt.Sprint("a", round, " b"))
			time.Sleep(time.Duration(round) * 20 * time.Millisecond)
			f.kill()
		}
		f := w.follow()
		w.awaitSame("t")

		_, err := w.from.admin.GrowTopic(w.Context(), "t", 2)
		require.NoError(w, err)
		w.from.produce("t", 1, "c d")
		require.NoError(w, w.from.log("t", 1).Trim(w.Context(), 2))
		w.from.CreateTopic("new", 1)
		w.from.produce("new", 0, "e")
		w.from.commit("g", "t", 3)
		_, err = w.from.admin.ConfigureTopic(w.Context(), &logv1.ConfigureTopicRequest{Name: "t", Settings: []*logv1.TopicSetting{{Name: "retention.ms", Value: new("9000000")}}})
		require.NoError(w, err)
		w.awaitSame("t")
		w.awaitSame("new")
		w.awaitSlowly("the setting and the group", func() bool { return w.to.setting("t", "retention.ms") == "9000000" && w.to.committed("g") == "3m" })
		assert.Less(w, f.topic("t").LagSeconds, 2.0)

		w.from.Kill(0)
		w.awaitSlowly("the lag to grow", func() bool { return f.topic("t").LagSeconds > 10 })
		w.from.Start(0)
		w.from.AwaitBrokers()
		w.to.Kill(0)
		w.from.produce("t", 0, "f")
		w.to.Start(0)
		w.to.AwaitBrokers()
		w.awaitSame("t")

		require.NoError(w, w.from.admin.DeleteTopic(w.Context(), "new", 0))
		w.awaitSlowly("the stop", func() bool { return f.topic("new").State == mirror.Stopped })
		assert.ErrorContains(w, f.topic("new").Err, "deleted there")
		assert.Len(w, w.to.contents("new")[0].Records, 1)
		w.from.CreateTopic("new", 1)
		w.from.produce("new", 0, "g h")
		require.NoError(w, w.to.admin.DeleteTopic(w.Context(), "new", 0))
		w.awaitSame("new")
	}, testcluster.WithLinks(testcluster.Link{}, testcluster.Link{Delay: 10 * time.Millisecond}))
}

// extend gives a copy a record that the source has not, and a gap. So it looks like the copy of a source before a truncation.
func (w *mirrorWorld) extend(topic, value string, gap fragment.LSN) {
	service := w.to.Client().Service().Imports()
	sender := importing.NewSender(service, importing.BytesDefault)
	defer sender.Close()
	writer, err := sender.Open(w.Context(), w.to.log(topic, 0).ID())
	require.NoError(w, err)
	if value != "" {
		var b fragment.SparseBuilder
		b.Reset(writer.Next())
		b.Add(writer.Next(), writer.Time(), fragment.Entry{Data: []byte(value)})
		require.NoError(w, writer.Append(w.Context(), b.Finish(0, writer.Next()+1, fragment.BatchMeta{})))
	}
	writer.Skip(writer.Next() + gap)
	require.NoError(w, writer.Flush(w.Context()))
}

func TestMirrorStopsWithTheCause(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		want := map[string]struct {
			kind error
			text string
		}{
			"foreign":   {wpd.ErrExists, "no mirror has created"},
			"gap":       {mirror.ErrDiverged, "differ at offset 1"},
			"recreated": {mirror.ErrDiverged, "created again"},
			"regrown":   {mirror.ErrDiverged, "differ at offset 1"},
			"trimmed":   {mirror.ErrMissed, "offsets 1 to 2 are gone"},
			"truncated": {mirror.ErrDiverged, "ends at offset 1, while the copy ends at offset 2"},
			"table":     {mirror.ErrMissed, "may keep keys that were deleted"},
			"sound":     {},
		}
		w.from.CreateTopic("table", 1, "cleanup.policy", "compact", "delete.retention.ms", "60000")
		w.to.CreateTopic("foreign", 1)
		for name := range want {
			if name != "table" {
				w.from.CreateTopic(name, 1)
			}
			w.from.produce(name, 0, "k=a")
		}
		w.copy(mirror.Config{})
		w.extend("truncated", "lost", 0)
		w.extend("regrown", "lost", 2)
		w.extend("gap", "", 2)
		require.NoError(w, w.from.admin.DeleteTopic(w.Context(), "recreated", 0))
		w.from.CreateTopic("recreated", 1)
		for _, name := range []string{"regrown", "gap", "recreated", "trimmed", "table", "sound"} {
			w.from.produce(name, 0, "k=b k=c k=d k=e")
		}
		require.NoError(w, w.from.log("trimmed", 0).Trim(w.Context(), 4))
		w.from.Stop(0)
		w.to.Stop(0)
		time.Sleep(2 * time.Hour)
		for _, side := range []*mirrorSide{w.from, w.to} {
			side.Start(0)
			side.AwaitBrokers()
		}
		_, err := w.from.Client().RunGC(w.Context())
		require.NoError(w, err)

		stopped := w.copy(mirror.Config{}).Topics
		require.Len(w, stopped, len(want))
		for _, s := range stopped {
			if assert.ErrorIs(w, s.Err, want[s.Name].kind, s.Name) && s.Err != nil {
				assert.Contains(w, s.Error, want[s.Name].text, s.Name)
				assert.Zero(w, s.Records, s.Name)
			}
		}
		w.requireSame("sound")
		accepted := w.copy(mirror.Config{Topics: source.Patterns{"table"}, AcceptMissedDeletions: true}).Topics[0]
		assert.Equal(w, mirror.CaughtUp, accepted.State)
		assert.Len(w, accepted.Warnings, 1)

		m := w.mirror(mirror.Config{Topics: source.Patterns{"sound", "regrown"}})
		defer m.Close()
		require.ErrorIs(w, m.Promote(w.Context(), 0), mirror.ErrDiverged)
		_, err = w.to.send("sound", 0, recordtest.Encode(0, recordtest.Values("early")...))
		require.Error(w, err, "a refused promotion has promoted a topic")

		itself := (&mirrorWorld{w.T, w.to, w.to}).mirror(mirror.Config{})
		defer itself.Close()
		require.ErrorContains(w, itself.Run(w.Context()), "the same cluster")
	})
}

func TestMirrorLeavesGroupsThatRanInWpd(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1)
		w.from.produce("t", 0, "a b c d e")
		groups := []string{"committed", "idle", "joined"}
		for _, g := range groups {
			w.from.commit(g, "t", 3)
		}
		w.catchUp()
		w.to.commit("committed", "t", 1)
		join := &kmsg.JoinGroupRequest{
			Version: 3, Group: "joined", SessionTimeoutMillis: 60_000, RebalanceTimeoutMillis: 60_000, ProtocolType: "consumer",
			Protocols: []kmsg.JoinGroupRequestProtocol{{Name: "range"}},
		}
		member := askSide[*kmsg.JoinGroupResponse](w.to, join)
		require.Zero(w, member.ErrorCode)
		require.Zero(w, askSide[*kmsg.SyncGroupResponse](w.to, &kmsg.SyncGroupRequest{Version: 2, Group: "joined", Generation: member.Generation, MemberID: member.MemberID}).ErrorCode)
		require.Zero(w, askSide[*kmsg.LeaveGroupResponse](w.to, &kmsg.LeaveGroupRequest{Version: 2, Group: "joined", MemberID: member.MemberID}).ErrorCode)
		w.to.Stop(0) // the bucket must know whose offsets they are
		w.to.Start(0)
		w.to.AwaitBrokers()
		for _, g := range groups {
			w.from.commit(g, "t", 2)
		}

		s := w.catchUp().Groups
		assert.Equal(w, []string{"idle"}, s.Copied)
		assert.Len(w, s.Kept, 2)
		assert.Equal(w, []string{"1m", "2m", "3m"}, []string{w.to.committed("committed"), w.to.committed("idle"), w.to.committed("joined")})

		require.ErrorIs(w, w.promote(), mirror.ErrGroupBehind)
		w.to.commit("committed", "t", 2)
		require.NoError(w, w.promote())
		_, err := w.to.admin.Groups().ResetGroup(w.Context(), &logv1.ResetGroupRequest{
			Name: "idle", Topics: []*logv1.TopicPartitions{{Topic: "t"}}, Mirrored: true, WhileImporting: true,
			To: &logv1.ResetGroupRequest_Given{Given: &logv1.GivenOffsets{Partitions: map[int32]*logv1.GivenOffset{0: {}}}},
		})
		require.ErrorIs(w, err, api.ErrForbidden, "a late follower has set a group back")
	})
}

func TestMirrorPromote(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 2)
		w.from.produce("t", 0, "a")
		require.ErrorIs(w, w.promote(), wpd.ErrNotFound)
		f := w.follow()
		w.awaitSame("t")

		end := w.from.begin("t", "open")
		require.ErrorContains(w, w.promote(), "open transaction, from offset 1 on")
		end(true)
		refusal := make(chan error)
		go func() { refusal <- w.promote() }()
		time.Sleep(mirror.QuietDefault / 2)
		w.from.produce("t", 1, "late")
		require.ErrorIs(w, <-refusal, mirror.ErrInUse)
		w.from.produce("t", 1, "later")
		w.awaitSame("t")
		require.Equal(w, mirror.Copying, f.topic("t").State, "a refused promotion has fenced the follower")

		f.kill()
		w.from.produce("t", 0, "last")
		w.from.commit("g", "t", 4)
		require.NoError(w, w.promote())
		w.requireSame("t")
		assert.Equal(w, "4m", w.to.committed("g"))
		offset, err := w.to.send("t", 0, recordtest.Encode(0, recordtest.Values("first")...))
		require.NoError(w, err)
		assert.EqualValues(w, 4, offset)
		require.NoError(w, w.promote())
		w.from.produce("t", 1, "straggler")
		require.ErrorIs(w, w.promote(), mirror.ErrInUse)

		w.from.CreateTopic("u", 1)
		f = w.follow()
		w.awaitSame("u")
		w.from.Kill(0)
		_, err = mirror.PromoteWithoutSource(w.Context(), w.to.Client(), w.to.admin, source.Patterns{"u"})
		require.NoError(w, err)
		w.to.produce("u", 0, "first")
		w.from.Start(0)
		require.NoError(w, <-f.ended)
		assert.Equal(w, mirror.Promoted, f.topic("u").State)
	})
}

func TestMirrorStandsByForAnother(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1)
		first := w.follow()
		w.from.produce("t", 0, "a")
		w.awaitSame("t")
		second := w.follow()
		w.awaitSlowly("the second mirror", func() bool { return second.topic("t").State == mirror.Copying })
		w.from.produce("t", 0, "b")
		w.awaitSlowly("the standby", func() bool { return first.topic("t").State == mirror.Standby })
		w.awaitSame("t")
		second.kill()
		w.from.produce("t", 0, "c")
		w.awaitSame("t")
	})
}

// The standby has never written the new partition. After a recovery of the copy, it has written one that is gone.
func TestStandbyTakesOverForAPartitionThatTheCopyLacks(t *testing.T) {
	t.Parallel()
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1)
		first := w.follow()
		w.from.produce("t", 0, "a")
		w.awaitSame("t")
		second := w.follow()
		w.awaitSlowly("the second mirror", func() bool { return second.topic("t").State == mirror.Copying })
		w.from.produce("t", 0, "b")
		w.awaitSlowly("the standby", func() bool { return first.topic("t").State == mirror.Standby })
		w.awaitSame("t")
		time.Sleep(2 * time.Minute)
		require.Equal(w, mirror.Standby, first.topic("t").State, "the other mirror is not behind")

		second.kill()
		_, err := w.from.admin.GrowTopic(w.Context(), "t", 2)
		require.NoError(w, err)
		w.from.produce("t", 1, "c")
		w.awaitSame("t")
	})
}

func TestMirrorThroughTakeOvers(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		w := &mirrorWorld{t, newMirrorSide(t, 3), newMirrorSide(t, 3, testcluster.WithEncryption())}
		w.from.CreateTopic("t", 1)
		writer, err := w.from.log("t", 0).Writer(t.Context())
		require.NoError(t, err)
		f := w.followWith(topics.Values{"wpd.encrypt": "true", "wpd.durability": "journal"})
		copied := func(value string, tail wpd.LSN) {
			_, err := writer.Append(t.Context(), []byte(value))
			require.NoError(t, err)
			w.awaitSlowly(value, func() bool { return f.topic("t").Records == int64(tail-1) && f.topic("t").Lag == 0 })
		}
		copied("a", 2)
		for i, side := range []*mirrorSide{w.from, w.to} {
			dead := side.Writer("t")
			side.Kill(dead)
			copied("b", wpd.LSN(3+i))
			require.NotEqual(t, dead, side.Writer("t"))
			side.Start(dead)
			side.AwaitBrokers()
		}
		require.NoError(t, writer.Close())
		require.NoError(t, w.promote())
		require.NoError(t, <-f.ended)

		info, err := w.to.log("t", 0).Info(t.Context())
		require.NoError(t, err)
		assert.True(t, info.Config.Encrypt && !info.Importing)
		var values string
		for e, err := range w.to.log("t", 0).Read(t.Context(), wpd.Earliest) {
			require.NoError(t, err)
			values += fmt.Sprint(e.LSN, string(e.Data))
		}
		assert.Equal(t, "1a2b3b", values)
	})
}
