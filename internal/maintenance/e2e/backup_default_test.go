package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
)

// beginByDefault makes the first run of a copy that has the default period.
func (w *historyWorld) beginByDefault() *backup.Report {
	c := w.keeping(0)
	c.DefaultKeep = backup.KeepDefault
	r, err := backup.Run(w.Context(), c)
	require.NoError(w, err)
	return r
}

func TestNewCopyKeepsWhatAMistakeHasTrimmed(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		run := func() *backup.Report {
			time.Sleep(time.Second)
			return must(node.Backup(w.Context(), w.proc.Node, node.BackupConfig{ToStore: open(keepOpen{w.target})}))
		}
		w.append("a", 20)
		first := run()
		requireRestores(w.T, w.target, first.Logs) // in place, because that destroys no run

		require.NoError(w, w.log("a").Trim(w.Context(), w.ends["a"]))
		for range 3 {
			w.collect()
			require.True(w, run().KeepIsDefault)
		}
		require.Equal(w, 7*day, w.kept().Keep)
		w.requireRun(first)
		_, err := node.OpenRecovery(w.Context(), node.RecoverConfig{Store: open(w.target), Stateless: true})
		require.ErrorIs(w, err, backup.ErrKeepsHistory)
	})
}

func TestDefaultHistoryOutlastsAJumpOfTheClock(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		w.append("a", 1)
		first := w.beginByDefault()
		w.fill(2, 0)
		w.clock = w.clock.Add(365 * day)
		for range 7 {
			w.churn()
			require.Zero(w, w.runAfter(day, 0).ExpiredRuns)
		}
		w.requireRun(first)
		require.EqualValues(w, 3, w.runAfter(day, 0).ExpiredRuns)
	})
}

func TestFullTargetDropsTheOldestRunsByDefault(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		const runBytes = 40 << 10
		change := func(bytes int) {
			w.churn()
			w.appendLarge("a", bytes)
			w.clock = w.clock.Add(time.Hour)
		}
		change(runBytes)
		w.beginByDefault()
		for range 9 {
			change(runBytes)
			w.runAfter(0, 0)
		}
		whole, before := w.target, w.times()
		change(2 * runBytes)

		// With 0 nothing can be written, and with 2,000 the run begins.
		for _, free := range []int{0, 2000} {
			w.target = whole.Clone()
			r, err := w.runInto(w.withQuota(free), 0)
			require.NoError(w, err)
			require.EqualValues(w, 3, r.ExpiredRuns, "first one, and then two")
			require.Equal(w, append(before[3:len(before):len(before)], r.Time), w.times())
			require.True(w, r.KeepIsDefault)
			requireReads(w.T, w.target, r.Logs)
		}

		// A chosen period holds, even if it is a week.
		w.target = whole.Clone()
		_, err := w.runInto(w.withQuota(0), 7*day)
		require.ErrorAs(w, err, new(*backup.FullError))
		require.Equal(w, before, w.times())

		// Another program takes the space that a dropped run gives back.
		w.target = whole.Clone()
		_, err = w.runInto(neverFrees{w.withQuota(0)}, 0)
		require.ErrorAs(w, err, new(*backup.FullError))
		require.Greater(w, len(w.times()), 1)

		// No run goes for one that could not fit anyway.
		change(20 * runBytes)
		for _, free := range []int{0, 2000, 3 * runBytes} {
			for _, keep := range []time.Duration{0, 7 * day} {
				w.target = whole.Clone()
				_, err = w.runInto(w.withQuota(free), keep)
				require.ErrorContains(w, err, "all older runs together would free only")
				require.Equal(w, before, w.times())
			}
		}
		requireWhole(w.T, w.target)
	})
}

func TestDefaultHistoryRefusesNoRun(t *testing.T) {
	setRunsMax(t, 3)
	inHistoryWorld(t, func(w *historyWorld) {
		w.beginByDefault()
		runs := w.fill(4, 0)
		require.Equal(w, []time.Time{runs[1].Time, runs[2].Time, runs[3].Time}, w.times())
	})
}
