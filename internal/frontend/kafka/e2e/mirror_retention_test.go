package e2e

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/topics"
)

// backfill creates a topic of 7 days with four records whose timestamps are older. The source keeps them.
func (w *mirrorWorld) backfill(topic string) {
	w.from.CreateTopic(topic, 1, "retention.ms", "604800000")
	for range 4 {
		_, err := w.from.send(topic, 0, recordtest.Encode(0, recordtest.Record{Time: time.Now().AddDate(0, 0, -30).UnixMilli(), Value: []byte("v")}))
		require.NoError(w, err)
	}
}

// retained runs a cycle, and returns how many records partition 0 has then.
func (s *mirrorSide) retained(topic string) int {
	_, err := s.Client().RunGC(s.t.Context())
	require.NoError(s.t, err)
	return len(s.contents(topic)[0].Records)
}

func (s *mirrorSide) pauseLeft(topic string) time.Duration {
	return time.Until(topics.PauseEnd(s.setting(topic, topics.PausedUntil)))
}

// shortenPause stands for the passing of time.
func (s *mirrorSide) shortenPause(topic string, left time.Duration) {
	setting := &logv1.TopicSetting{Name: topics.PausedUntil, Value: new(time.Now().Add(left).Format(time.RFC3339))}
	_, err := s.admin.ConfigureTopic(s.t.Context(), &logv1.ConfigureTopicRequest{Name: topic, Settings: []*logv1.TopicSetting{setting}})
	require.NoError(s.t, err)
}

func TestFollowerKeepsWhatTheSourceHas(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.backfill("t")
		f := w.follow()
		w.awaitSame("t")
		require.Equal(w, 4, w.to.retained("t"))
		request := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}}}
		require.Zero(w, askSide[*kmsg.AlterConfigsResponse](w.to, request).Resources[0].ErrorCode)
		require.Positive(w, w.to.pauseLeft("t"), "a tool that replaces all settings has ended the pause")
		describe := &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t"}}}
		for _, setting := range askSide[*kmsg.DescribeConfigsResponse](w.to, describe).Resources[0].Configs {
			require.NotEqual(w, topics.PausedUntil, setting.Name)
		}
		w.awaitSlowly("the source's retention", func() bool { return w.to.setting("t", "retention.ms") == "604800000" })
		require.NoError(w, w.from.log("t", 0).Trim(w.Context(), 2))
		w.awaitSame("t")

		f.kill()
		require.Equal(w, 3, w.to.retained("t"), "the pause has not outlasted its follower")
		w.to.shortenPause("t", 10*time.Second)
		f = w.follow()
		time.Sleep(11 * time.Second)
		require.Equal(w, 3, w.to.retained("t"), "a new follower has not renewed the pause at once")

		w.from.Kill(0)
		w.to.shortenPause("t", time.Hour)
		w.awaitSlowly("a renewal without the source", func() bool { return w.to.pauseLeft("t") > 23*time.Hour })
		assert.NotContains(w, strings.Join(f.topic("t").Warnings, "\n"), "still has")
		f.kill()
		w.from.Start(0)
		w.from.AwaitBrokers()

		w.to.shortenPause("t", time.Second)
		f = w.followWith(topics.Values{"retention.ms": "604800000"})
		time.Sleep(2 * time.Second)
		require.Zero(w, w.to.retained("t"), "a follower with its own retention has paused it")
		w.awaitSlowly("the warning", func() bool { return strings.Contains(strings.Join(f.topic("t").Warnings, "\n"), "is not paused") })
		f.kill()
		f = w.follow()
		w.awaitSlowly("the warning", func() bool { return strings.Contains(strings.Join(f.topic("t").Warnings, "\n"), "has deleted records") })
	})
}

func TestPromoteRefusesToLoseUnreadRecords(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.backfill("aged")
		w.from.CreateTopic("large", 1, "retention.bytes", "2")
		for range 3 {
			w.from.produce("large", 0, "v")
		}
		w.from.commit("slow", "aged", 1)
		w.from.commit("slow", "large", 0)
		w.from.commit("done", "aged", 4)
		s := w.catchUp()
		assert.Regexp(w, `4 records past its retention, .* unread by group "slow"; wpd deletes them within minutes`, s.Topics[0].Warnings)
		assert.Regexp(w, `2 records past its retention`, s.Topics[1].Warnings)
		err := w.promote()
		require.ErrorIs(w, err, mirror.ErrExpiring)
		assert.ErrorContains(w, err, `: group "slow" in topic aged (not deleted yet); group "slow" in topic large`)

		require.Zero(w, w.to.retained("aged"))
		assert.Regexp(w, `deleted up to 4 records that the source still has, .* group "slow"`, w.catchUp().Topics[0].Warnings)
		err = w.promote()
		require.ErrorIs(w, err, mirror.ErrExpired)
		assert.ErrorContains(w, err, `: group "slow" in topic aged (deleted); group "slow" in topic large (deleted)`)
		_, err = w.to.send("aged", 0, recordtest.Encode(0, recordtest.Values("early")...))
		require.Error(w, err, "a refused promotion has promoted a topic")

		accepting := w.mirror(mirror.Config{Topics: source.Patterns{"large"}, AcceptExpired: true})
		defer accepting.Close()
		require.NoError(w, accepting.Promote(w.Context(), 0))
		assert.Regexp(w, `unread by group "slow"`, accepting.Status().Topics[0].Warnings)
		require.NoError(w, w.from.log("aged", 0).Trim(w.Context(), 5))
		require.NoError(w, w.promote(), "the group misses these records at the source too")
	})
}

func TestPromoteLooksPastAHold(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.backfill("t")
		w.from.commit("slow", "t", 1)
		w.follow()
		w.awaitSame("t")
		_, err := w.to.log("t", 0).Hold(w.Context(), "audit", 1)
		require.NoError(w, err)
		err = w.promote()
		require.ErrorIs(w, err, mirror.ErrMayExpire)
		assert.ErrorContains(w, err, `group "slow" in topic t (cannot tell which: the hold "audit" keeps them for now)`)

		w.from.commit("slow", "t", 4)
		require.NoError(w, w.promote())
		assert.InDelta(w, time.Hour, w.to.pauseLeft("t"), float64(time.Minute))
	})
}

func TestPromoteKeepsAnOperatorsPause(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		const year = 365 * 24 * time.Hour
		w.backfill("aged")
		w.from.CreateTopic("plain", 1)
		w.follow()
		for _, topic := range []string{"aged", "plain"} {
			w.awaitSame(topic)
			w.to.shortenPause(topic, year)
		}
		require.NoError(w, w.promote())
		assert.InDelta(w, year, w.to.pauseLeft("aged"), float64(time.Hour))
		assert.InDelta(w, year, w.to.pauseLeft("plain"), float64(time.Hour))
	})
}

func TestPromoteAcceptsAGroupWithoutLag(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 2, "retention.ms", "604800000")
		_, err := w.from.send("t", 1, recordtest.Encode(0, recordtest.Record{Time: time.Now().AddDate(0, 0, -30).UnixMilli(), Value: []byte("old")}))
		require.NoError(w, err)
		w.from.produce("t", 0, "a b")
		w.from.commit("latest", "t", 1)
		w.follow()
		w.awaitSame("t")
		require.ErrorIs(w, w.promote(), mirror.ErrExpiring)

		w.from.commit("latest", "t", 2) // it still has no offset in partition 1
		m := w.mirror(mirror.Config{})
		defer m.Close()
		require.NoError(w, m.Promote(w.Context(), 0))
		assert.Regexp(w, `past its retention, .* unread by group "latest"`, m.Status().Topics[0].Warnings)
	})
}

func TestRetentionResumesAfterPromotion(t *testing.T) {
	t.Parallel()
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.backfill("moved")
		w.backfill("orphan")
		w.from.CreateTopic("plain", 1)
		w.from.CreateTopic("recent", 1, "retention.ms", "604800000")
		w.from.produce("recent", 0, "v")
		w.from.commit("done", "moved", 4)
		w.follow()
		for _, topic := range []string{"moved", "orphan", "plain", "recent"} {
			w.awaitSame(topic)
		}
		m := w.mirror(mirror.Config{Topics: source.Patterns{"moved", "plain", "recent"}})
		defer m.Close()
		require.NoError(w, m.Promote(w.Context(), 0))
		assert.Regexp(w, `4 records past its retention; wpd deletes them after .* wpd topic set moved`, m.Status().Topics[0].Warnings)
		s, err := mirror.PromoteWithoutSource(w.Context(), w.to.Client(), w.to.admin, source.Patterns{"orphan"})
		require.NoError(w, err)
		assert.Regexp(w, `4 records past its retention; wpd deletes them after `, s.Topics[0].Warnings)
		assert.Empty(w, w.to.setting("plain", topics.PausedUntil))
		assert.Empty(w, w.to.setting("recent", topics.PausedUntil), "no record is past the retention")
		require.Equal(w, 4, w.to.retained("moved"))

		w.from.Stop(0)
		w.to.Stop(0)
		time.Sleep(61 * time.Minute)
		w.to.Start(0)
		w.to.AwaitBrokers()
		assert.Zero(w, w.to.retained("moved"))
		assert.Equal(w, 4, w.to.retained("orphan"))
	})
}
