package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/client"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/importing"
	"github.com/wpd-io/wpd/wal/records/recordtest"
	"github.com/wpd-io/wpd/wal/topics"
)

// lose gives a copy records that the source has not, as if that had gone back to a backup. Each word is KEY=VALUE, or
// a KEY for its tombstone.
func (w *mirrorWorld) lose(topic, words string) {
	service := w.to.Client().Service().Imports()
	sender := importing.NewSender(service, importing.BytesDefault)
	defer sender.Close()
	writer, err := sender.Open(w.Context(), w.to.log(topic, 0).ID())
	require.NoError(w, err)
	var b fragment.SparseBuilder
	next := writer.Next()
	b.Reset(next)
	for word := range strings.FieldsSeq(words) {
		key, value, hasValue := strings.Cut(word, "=")
		e := fragment.Entry{Headers: []fragment.Header{{Key: "kafka.key", Value: []byte(key)}}, Data: []byte(value)}
		if !hasValue {
			e.Headers = append(e.Headers, fragment.Header{Key: "kafka.null", Value: []byte("value")})
		}
		b.Add(next, writer.Time(), e)
		next++
	}
	require.NoError(w, writer.Append(w.Context(), b.Finish(0, next, fragment.BatchMeta{})))
	require.NoError(w, writer.Flush(w.Context()))
}

func (s *mirrorSide) configure(topic, name, value string) {
	_, err := s.admin.ConfigureTopic(s.t.Context(), &logv1.ConfigureTopicRequest{Name: topic, Settings: []*logv1.TopicSetting{{Name: name, Value: &value}}})
	require.NoError(s.t, err)
}

func (s *mirrorSide) stateOf(topic string) *logv1.MirrorState {
	t, _, err := s.admin.Topic(s.t.Context(), topic)
	require.NoError(s.t, err)
	return t.GetMirror()
}

func (s *mirrorSide) deleteKey(topic, key string) {
	_, err := s.send(topic, 0, recordtest.Encode(0, recordtest.Record{Time: time.Now().UnixMilli(), Key: []byte(key)}))
	require.NoError(s.t, err)
}

// table returns the last value of each key that is not deleted.
func (s *mirrorSide) table(topic string) map[string]string {
	values := make(map[string]string)
	for _, r := range s.contents(topic)[0].Records {
		values[string(r.Key)] = string(r.Value)
		if r.Value == nil {
			delete(values, string(r.Key))
		}
	}
	return values
}

// keyed returns a word for each of the keys k[from] to k[to-1].
func keyed(from, to int, value string) (words string) {
	for i := from; i < to; i++ {
		words += fmt.Sprintf("k%d=%s ", i, value)
	}
	return words
}

func (w *mirrorWorld) copyOne(topic string, c mirror.Config) mirror.TopicStatus {
	w.Helper()
	c.Topics = source.Patterns{topic}
	return w.copy(c).Topics[0]
}

func TestMirrorStaysStopped(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1, "cleanup.policy", "compact")
		w.from.produce("t", 0, "a=1")
		w.catchUp()
		w.lose("t", "b=lost")
		require.ErrorContains(w, w.copyOne("t", mirror.Config{}).Err, "it was truncated")

		w.from.produce("t", 0, "b=2 b=3") // once that is cleaned, nothing shows the truncation
		require.Equal(w, 2, w.from.retained("t"))
		w.to.Stop(0)
		w.to.Start(0)
		w.to.AwaitBrokers()
		stopped := w.copyOne("t", mirror.Config{AcceptMissedDeletions: true})
		require.ErrorIs(w, stopped.Err, mirror.ErrDiverged)
		assert.Regexp(w, "stays stopped: partition 0: .*it was truncated", stopped.Error)
		require.ErrorIs(w, w.promote(), mirror.ErrDiverged)

		require.NoError(w, w.to.admin.DeleteTopic(w.Context(), "t", 0))
		_, err := w.to.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: "t"})
		require.NoError(w, err)
		require.ErrorIs(w, w.copyOne("t", mirror.Config{}).Err, mirror.ErrDiverged, "the trash has ended the stop")
		s, err := mirror.PreviewWithoutSource(w.Context(), w.to.Client(), w.to.admin, source.Patterns{"t"})
		require.NoError(w, err)
		assert.Regexp(w, "had stopped: .*it was truncated", s.Topics[0].Warnings)

		require.NoError(w, w.to.admin.DeleteTopic(w.Context(), "t", 0))
		w.catchUp()
		w.requireSame("t")
	})
}

// No run sees the source while it is short, and the cleaning leaves nothing in which the two could differ.
func TestMirrorNeedsProofOfACleanedOverlap(t *testing.T) {
	t.Parallel()
	inMirrorWorld(t, func(w *mirrorWorld) {
		cases := map[string]struct{ lost, regrown, want string }{
			"key":       {keyed(0, 100, "lost"), keyed(20, 120, "1") + keyed(20, 120, "2"), "neither the copy's record at offset 2 nor a later one with its key (keys in all: 20)"},
			"tombstone": {"a", "x=1 x=2", "neither the copy's record at offset 2"},
			"earlier":   {keyed(0, 100, "lost"), "x=1 " + keyed(0, 100, "1") + keyed(0, 100, "2"), "differ at offset"},
		}
		for name := range cases {
			w.from.CreateTopic(name, 1, "cleanup.policy", "compact")
			w.from.produce(name, 0, "a=1 b=1")
		}
		w.catchUp()
		for name, c := range cases {
			w.lose(name, c.lost)
			w.from.produce(name, 0, c.regrown)
		}
		for name := range cases {
			w.from.retained(name)
			_, err := w.promoteWith(mirror.Config{Topics: source.Patterns{name}})
			assert.ErrorIs(w, err, mirror.ErrDiverged, name)
		}
		for _, s := range w.copy(mirror.Config{}).Topics {
			assert.ErrorIs(w, s.Err, mirror.ErrDiverged, s.Name)
			assert.Contains(w, s.Error, cases[s.Name].want, s.Name)
			assert.Zero(w, s.Records, s.Name)
			assert.Contains(w, s.Error, "stays stopped", "the promotion has not stored the stop")
			assert.NotContains(w, fmt.Sprint(s.Warnings), "has not stored that the copy has stopped")
		}
	})
}

func TestMirrorGoesOnAfterCompaction(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		first := map[string]string{"anchored": "a=1 " + keyed(0, 200, "1"), "all": "k0=1", "large": keyed(0, 1500, "1")}
		for name, words := range first {
			w.from.CreateTopic(name, 1)
			w.from.produce(name, 0, words)
		}
		w.catchUp()
		for name := range first {
			w.from.configure(name, "cleanup.policy", "compact")
			w.from.produce(name, 0, keyed(0, 1500, "2"))
			require.LessOrEqual(w, w.from.retained(name), 1501)
			w.from.configure(name, "cleanup.policy", "delete")
		}
		w.catchUp()
		require.NoError(w, w.promote())
		for name := range first {
			assert.Equal(w, w.from.table(name), w.to.table(name), name)
		}
	})
}

func TestMirrorAllowsForExpiredTombstones(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		expire := func(s *mirrorSide, topic string, left int) {
			s.retained(topic)
			time.Sleep(2 * time.Second)
			require.Equal(w, left, s.retained(topic), topic)
		}
		short := topics.Values{"delete.retention.ms": "1000"}
		for _, name := range []string{"in-copy", "at-source", "missed"} {
			w.from.CreateTopic(name, 1, "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0.01")
			w.from.produce(name, 0, "a=1 b=1")
		}
		w.from.deleteKey("in-copy", "b")
		w.from.produce("in-copy", 0, "c=1")
		w.from.deleteKey("at-source", "b")
		w.catchUp()
		w.copyOne("in-copy", mirror.Config{Settings: short})
		expire(w.to, "in-copy", 2)
		w.from.produce("in-copy", 0, "c=2") // so the tombstone is the source's last record before the copy's end
		require.Equal(w, 3, w.from.retained("in-copy"))
		w.from.deleteKey("missed", "b")
		for _, name := range []string{"at-source", "missed"} {
			w.from.configure(name, "delete.retention.ms", "1000")
			w.from.produce(name, 0, "c=1")
			expire(w.from, name, 2)
		}

		for _, name := range []string{"in-copy", "at-source"} {
			require.NoError(w, w.copyOne(name, mirror.Config{}).Err, name)
			assert.Equal(w, w.from.table(name), w.to.table(name), name)
		}
		require.ErrorIs(w, w.copyOne("missed", mirror.Config{}).Err, mirror.ErrMissed)
		require.Equal(w, "deletions", w.to.stateOf("missed").GetStopCause())
		require.NoError(w, w.copyOne("missed", mirror.Config{AcceptMissedDeletions: true}).Err)
		require.NoError(w, w.copyOne("missed", mirror.Config{}).Err)
		require.Equal(w, []string{"deletions"}, w.to.stateOf("missed").GetWarnings())
	})
}

// archive creates a topic with three records, and copies it with an override.
func (w *mirrorWorld) archive(topic, retentionAtSource, retention string) mirror.TopicStatus {
	w.from.CreateTopic(topic, 1, "retention.ms", retentionAtSource)
	w.from.produce(topic, 0, "a b c")
	s := w.copyOne(topic, mirror.Config{Settings: topics.Values{"retention.ms": retention}})
	require.NoError(w, s.Err)
	require.NoError(w, w.from.log(topic, 0).Trim(w.Context(), 3))
	return s
}

func (s *mirrorSide) trashed(name string) (items int) {
	for _, err := range s.Client().Trash(s.t.Context(), name) {
		require.NoError(s.t, err)
		items++
	}
	return items
}

func TestOverrideHoldsUntilItIsTakenBack(t *testing.T) {
	t.Parallel()
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.archive("t", "86400000", "-1")
		s := w.copyOne("t", mirror.Config{})
		require.Equal(w, 3, w.to.retained("t"))
		assert.Equal(w, "-1", w.to.setting("t", "retention.ms"))
		assert.Equal(w, []string{"retention.ms=-1"}, s.Overrides)
		assert.Empty(w, s.Warnings)

		f := w.follow()
		time.Sleep(twoRounds)
		require.Equal(w, 3, w.to.retained("t"))
		w.copyOne("t", mirror.Config{Settings: topics.Values{"compression.type": "zstd"}})
		w.from.produce("t", 0, "d")
		w.awaitSlowly("the follower", func() bool { return w.to.retained("t") == 4 })
		time.Sleep(twoRounds)
		assert.Equal(w, []string{"compression.type=zstd", "retention.ms=-1"}, f.topic("t").Overrides)
		f.kill()

		w.copyOne("t", mirror.Config{DeleteSettings: []string{"retention.ms"}})
		w.requireSame("t")
		assert.Equal(w, "86400000", w.to.setting("t", "retention.ms"))
		assert.Equal(w, []string{"compression.type=zstd"}, w.to.stateOf("t").GetOverrides())
		items := w.to.trashed("t")
		assert.Equal(w, 2, items, "the trash has the copy from before the lower retention, and from before the trim")
		require.NoError(w, w.from.log("t", 0).Trim(w.Context(), 4))
		w.catchUp()
		w.requireSame("t")
		assert.Equal(w, items, w.to.trashed("t"), "an ordinary trim has gone to the trash")

		w.follow()
		time.Sleep(twoRounds)
		require.NoError(w, w.to.admin.DeleteTopic(w.Context(), "t", 0))
		w.awaitSame("t")
		assert.Equal(w, "zstd", w.to.setting("t", "compression.type"), "the follower has made a copy without the override")
	})
}

// The copies were made by archive: "longer" with 86400000 and -1, "unlimited" with -1 twice, and "same" with 86400000 twice.
func TestCopyWithoutAStateLosesNoRecords(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		side := func(history string) *mirrorSide { return mirrorSideOf(t, loadRecording(t, history).start(t, nil)) }
		w := &mirrorWorld{t, side("mirror-source"), side("mirror-copy")}
		for _, name := range []string{"longer", "unlimited"} {
			assert.Regexp(w, "retention.ms=-1 counts as one; wpd mirror --delete-config retention.ms", w.copyOne(name, mirror.Config{}).Warnings)
			require.Equal(w, 3, w.to.retained(name))
		}
		assert.Regexp(w, "the trash has them", w.copyOne("same", mirror.Config{}).Warnings)
		assert.Equal(w, 1, w.to.trashed("same"))

		assert.Equal(w, []string{"retention.ms=-1"}, w.to.stateOf("longer").GetOverrides())
		assert.Empty(w, w.copyOne("longer", mirror.Config{}).Warnings)
		w.copyOne("longer", mirror.Config{DeleteSettings: []string{"retention.ms"}})
		w.requireSame("longer")
	})
}

func TestMirrorStateOutlastsARecovery(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ctx := t.Context()
		w := &mirrorWorld{T: t, from: newMirrorSide(t, 1)}
		var network testcluster.Network
		serve := func(bucket string) *node.Node {
			n, err := node.Open(ctx, node.Config{Bucket: bucket, Stateless: true, Listener: network.Listen()})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, n.Close()) })
			return n
		}
		first := serve("file://" + t.TempDir())
		to, err := wpd.Dial(ctx, "node:7070", wpd.WithDialer(network.DialContext))
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, to.Close()) })
		admin, err := client.DialAdmin(ctx, client.Config{Addrs: []string{"node:7070"}, Dialer: network.DialContext})
		require.NoError(t, err)
		t.Cleanup(func() { require.NoError(t, admin.Close()) })
		w.from.CreateTopic("t", 1)
		w.from.produce("t", 0, "a")
		w.copyOne("t", mirror.Config{Client: to, Admin: admin, Settings: topics.Values{"retention.ms": "-1"}})
		w.from.produce("t", 0, "b c")
		require.NoError(t, w.from.log("t", 0).Trim(ctx, 3))
		require.ErrorIs(t, w.copyOne("t", mirror.Config{Client: to, Admin: admin}).Err, mirror.ErrMissed)

		backup := "file://" + t.TempDir()
		_, err = node.Backup(ctx, first, node.BackupConfig{To: backup})
		require.NoError(t, err)
		require.NoError(t, first.Close())
		recovery, err := node.OpenRecovery(ctx, node.RecoverConfig{Bucket: backup, Stateless: true})
		require.NoError(t, err)
		_, err = recovery.Run(ctx)
		require.NoError(t, err)
		require.NoError(t, recovery.Close())
		serve(backup)
		var copied *logv1.Topic
		w.awaitSlowly("the recovered node", func() bool {
			copied, _, err = admin.Topic(ctx, "t")
			return err == nil
		})
		assert.Equal(t, []string{"retention.ms=-1"}, copied.GetMirror().GetOverrides())
		assert.Equal(t, "trimmed", copied.GetMirror().GetStopCause())
	})
}

func TestRestoredCopyKeepsItsGroups(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		for _, name := range []string{"t", "u"} {
			w.from.CreateTopic(name, 1)
			w.from.produce(name, 0, "a b c")
		}
		w.from.commit("copied", "t", 1)
		w.from.commit("own", "t", 1)
		w.catchUp()
		w.to.commit("own", "t", 2)
		for name, as := range map[string]string{"t": "", "u": "beside"} {
			require.NoError(w, w.to.admin.DeleteTopic(w.Context(), name, 0))
			w.to.Stop(0) // the bucket must know whose offsets they are
			w.to.Start(0)
			w.to.AwaitBrokers()
			restored, err := w.to.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: name, As: as})
			require.NoError(w, err)
			assert.Regexp(w, "mirror", restored.Warnings)
		}
		w.from.produce("t", 0, "d e")
		w.from.commit("copied", "t", 5)

		s := w.catchUp()
		assert.Len(w, s.Topics, 2, "a copy under another name counts as the mirror's")
		w.to.produce("beside", 0, "own")
		w.requireSame("t")
		assert.Equal(w, "5m", w.to.committed("copied"))
		assert.Equal(w, "2m", w.to.committed("own"))
	})
}

func groupNames(groups []mirror.LeftOut) (names []string) {
	for _, g := range groups {
		names = append(names, g.Group)
	}
	return names
}

func TestPromoteNamesGroupsAndHasADryRun(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1)
		w.from.produce("t", 0, "a b")
		for _, g := range []string{"copied", "gone", "own"} {
			w.from.commit(g, "t", 1)
		}
		w.catchUp()
		_, err := w.from.admin.Groups().DeleteGroup(w.Context(), &logv1.DeleteGroupRequest{Name: "gone"})
		require.NoError(w, err)
		w.to.commit("own", "t", 2)
		w.from.produce("t", 0, "c")
		for _, g := range []string{"copied", "new", "own"} {
			w.from.commit(g, "t", 3)
		}
		_, err = w.from.admin.GrowTopic(w.Context(), "t", 2)
		require.NoError(w, err)
		before, _, err := w.to.admin.Topic(w.Context(), "t")
		require.NoError(w, err)

		_, err = w.promoteWith(mirror.Config{DryRun: true})
		require.ErrorIs(w, err, mirror.ErrGroupBehind)
		s, err := w.promoteWith(mirror.Config{DryRun: true, AcceptGroupsBehind: true})
		require.NoError(w, err)
		assert.Equal(w, mirror.Ready, s.Topics[0].State)
		assert.EqualValues(w, 1, s.Topics[0].Lag)
		assert.Equal(w, []string{"copied", "new"}, s.Groups.Copied)
		assert.Equal(w, []string{"own"}, groupNames(s.Groups.Kept))
		assert.Equal(w, []string{"gone"}, groupNames(s.Groups.NotMoved))
		s, err = w.promoteWith(mirror.Config{DryRun: true, NoGroups: true})
		require.NoError(w, err)
		assert.Equal(w, []string{"copied", "gone", "new", "own"}, groupNames(s.Groups.NotMoved))
		s, err = mirror.PreviewWithoutSource(w.Context(), w.to.Client(), w.to.admin, source.Patterns{"t"})
		require.NoError(w, err)
		assert.Equal(w, []string{"own"}, groupNames(s.Groups.Kept))
		assert.Equal(w, []string{"copied", "gone"}, groupNames(s.Groups.NotMoved))

		after, _, err := w.to.admin.Topic(w.Context(), "t")
		require.NoError(w, err)
		assert.Equal(w, before.String(), after.String())
		assert.Len(w, w.to.contents("t")[0].Records, 2)
		assert.Equal(w, []string{"1m", ""}, []string{w.to.committed("copied"), w.to.committed("new")})

		s, err = w.promoteWith(mirror.Config{AcceptGroupsBehind: true})
		require.NoError(w, err)
		assert.Equal(w, []string{"gone"}, groupNames(s.Groups.NotMoved))

		w.from.CreateTopic("trimmed", 1)
		w.copyOne("trimmed", mirror.Config{})
		w.from.produce("trimmed", 0, "a b")
		require.NoError(w, w.from.log("trimmed", 0).Trim(w.Context(), 2))
		_, err = w.promoteWith(mirror.Config{DryRun: true, Topics: source.Patterns{"trimmed"}})
		require.ErrorIs(w, err, mirror.ErrMissed)
		assert.Empty(w, w.to.stateOf("trimmed").GetStopCause())
	})
}
