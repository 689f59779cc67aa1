package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/tools/mirror"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/internal/tools/mirror/verify"
	"github.com/wpd-io/wpd/wal/topics"
)

// expireTombstones cleans a topic with a tombstone age of a second until it has so many records left.
func (s *mirrorSide) expireTombstones(topic string, left int) {
	s.t.Helper()
	s.retained(topic)
	time.Sleep(2 * time.Second)
	require.Equal(s.t, left, s.retained(topic), topic)
}

func TestMirrorWarnsOfCompactionThatIsOffAgain(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		for _, name := range []string{"plain", "t", "with-abort"} {
			w.from.CreateTopic(name, 1, "delete.retention.ms", "1000")
			w.from.produce(name, 0, "b=1 a=1 z=1")
		}
		w.catchUp()
		w.from.begin("with-abort", "aborted")(false)
		w.from.begin("plain", "committed")(true)
		w.from.produce("plain", 0, "c=2")
		w.from.deleteKey("t", "b")
		w.from.produce("t", 0, "c=2 c=3")
		w.from.configure("t", "cleanup.policy", "compact")
		w.from.expireTombstones("t", 3)
		w.from.configure("t", "cleanup.policy", "delete")
		w.from.Stop(0)
		w.to.Stop(0)
		time.Sleep(2 * time.Hour) // long enough for a stop, which a gap alone must not cause
		for _, side := range []*mirrorSide{w.from, w.to} {
			side.Start(0)
			side.AwaitBrokers()
		}

		s := w.catchUp()
		assert.Empty(w, s.Topics[0].Warnings)
		assert.Regexp(w, "may keep keys that were deleted", s.Topics[1].Warnings)

		s, err := w.promoteWith(mirror.Config{})
		require.NoError(w, err)
		assert.Empty(w, s.Topics[0].Warnings)
		assert.Regexp(w, "has warned .* may keep keys that were deleted", s.Topics[1].Warnings)
	})
}

func TestPromoteRefusesRecordsThatAnOverrideHasCleaned(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		for _, name := range []string{"both", "t"} {
			w.from.CreateTopic(name, 1)
			w.from.produce(name, 0, "a=1 a=2 a=3 b=1")
			w.from.commit(name, name, 0)
			w.copyOne(name, mirror.Config{Settings: topics.Values{"cleanup.policy": "compact"}})
			require.Equal(w, 2, w.to.retained(name))
		}
		w.from.configure("both", "cleanup.policy", "compact")
		require.Equal(w, 2, w.from.retained("both"))
		w.from.configure("both", "cleanup.policy", "delete")

		s := w.copy(mirror.Config{DeleteSettings: []string{"cleanup.policy"}})
		assert.Empty(w, s.Topics[0].Warnings)
		assert.Regexp(w, `deleted up to 2 records that the source still has, .* group "t"`, s.Topics[1].Warnings)
		assert.False(w, w.verificationOf("both").DataDiffer())
		assert.True(w, w.verificationOf("t").DataDiffer())
		f := w.follow()
		time.Sleep(twoRounds)
		assert.Regexp(w, "may lack records that the source still has", f.topic("t").Warnings)
		require.ErrorIs(w, w.promote(), mirror.ErrExpired)

		w.from.commit("t", "t", 2)
		require.NoError(w, w.promote())
		assert.False(w, w.verificationOf("t").DataDiffer())
	})
}

func TestMirrorRefusesAnOverrideThatCannotBeApplied(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1, "max.compaction.lag.ms", "1000")
		w.catchUp()
		tooLong := topics.Values{"min.compaction.lag.ms": "2000"}
		for _, settings := range []topics.Values{{"wpd.encrypt": "true", "retention.ms": "-1"}, tooLong} {
			assert.ErrorIs(w, w.copyOne("t", mirror.Config{Settings: settings}).Err, mirror.ErrOverride, settings)
			assert.Empty(w, w.to.stateOf("t").GetOverrides())
		}
		w.from.configure("t", "max.compaction.lag.ms", "3000")
		require.NoError(w, w.copyOne("t", mirror.Config{Settings: tooLong}).Err)
		assert.Equal(w, "2000", w.to.setting("t", "min.compaction.lag.ms"))
	})
}

func TestMirrorWarnsIfNoRecordIsShared(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		w.from.CreateTopic("t", 1)
		w.from.produce("t", 0, "k1=1 k2=1")
		w.copyOne("t", mirror.Config{Settings: topics.Values{"retention.ms": "-1"}})
		w.lose("t", "x=lost")
		w.from.produce("t", 0, "n=1 n=2 n=3")
		require.NoError(w, w.from.log("t", 0).Trim(w.Context(), 4))
		assert.Regexp(w, "no shared record could be compared", w.catchUp().Topics[0].Warnings)
		assert.Empty(w, w.catchUp().Topics[0].Warnings)

		const repeated = "has warned that no shared record could be compared"
		s, err := mirror.PreviewWithoutSource(w.Context(), w.to.Client(), w.to.admin, source.Patterns{"t"})
		require.NoError(w, err)
		assert.Regexp(w, repeated, s.Topics[0].Warnings)
		for _, dryRun := range []bool{true, false, false} { // the last finds the topic promoted
			s, err := w.promoteWith(mirror.Config{DryRun: dryRun})
			require.NoError(w, err)
			assert.Regexp(w, repeated, s.Topics[0].Warnings)
		}
	})
}

func TestMirrorStoresAWarningOfManyPartitionsOnce(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		const partitions = 3
		w.from.CreateTopic("t", partitions)
		for i := range partitions {
			w.from.produce("t", int32(i), "a b")
		}
		w.catchUp()
		for i := range partitions {
			w.from.produce("t", int32(i), "c")
			require.NoError(w, w.from.log("t", i).Trim(w.Context(), 3))
		}
		s, err := w.promoteWith(mirror.Config{})
		require.NoError(w, err)
		warnings := strings.Join(s.Topics[0].Warnings, "\n")
		assert.Equal(w, 1, strings.Count(warnings, "no shared record"), warnings)
		assert.Equal(w, []string{"unshared"}, w.to.stateOf("t").GetWarnings())
		assert.NotContains(w, warnings, "will not repeat the warning")
	})
}

func TestMirrorStopsAfterCleaningALostTombstone(t *testing.T) {
	inMirrorWorld(t, func(w *mirrorWorld) {
		for _, name := range []string{"lost", "sound"} {
			w.from.CreateTopic(name, 1, "cleanup.policy", "compact", "min.cleanable.dirty.ratio", "0.01")
			w.from.produce(name, 0, "k1=1 k2=1")
		}
		w.from.deleteKey("sound", "k1")
		w.from.produce("sound", 0, "h=1 h=2")
		w.copy(mirror.Config{Settings: topics.Values{"delete.retention.ms": "1000"}})
		w.lose("lost", "k1 h=1 h=2")
		for _, name := range []string{"lost", "sound"} {
			w.to.expireTombstones(name, 2)
			w.from.produce(name, 0, "h=3 h=4 h=5 h=6 h=7 h=8")
			require.Equal(w, 3, w.from.retained(name))
		}
		_, err := w.promoteWith(mirror.Config{Topics: source.Patterns{"lost"}, DryRun: true})
		assert.ErrorIs(w, err, mirror.ErrDiverged)
		s := w.copyOne("lost", mirror.Config{})
		assert.ErrorIs(w, s.Err, mirror.ErrDiverged)
		assert.Contains(w, s.Error, "deleted the key of the source's record at offset 0")
		require.NoError(w, w.copyOne("sound", mirror.Config{}).Err)
		assert.Equal(w, w.from.table("sound"), w.to.table("sound"))
	})
}

func TestVerifyAllowsForCompactionThatIsOffAgain(t *testing.T) {
	inForeignWorld(t, func(w *foreignWorld) {
		w.from.CreateTopic("t", 1, "delete.retention.ms", "1000")
		w.from.produce("t", 0, "a=1 a=2 b=1")
		w.from.deleteKey("t", "b")
		w.from.produce("t", 0, "a=3")
		w.catchUp()
		w.from.configure("t", "cleanup.policy", "compact")
		w.from.expireTombstones("t", 1)
		w.from.configure("t", "cleanup.policy", "delete")
		report := w.verificationOf("t")
		assert.Equal(w, verify.EqualInPart, report.Result, fmt.Sprint(report.Topics[0].Findings))
	})
}
