package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/wal/offline"
)

// unneededCase is an object that an index still names after its entries were given up.
type unneededCase struct {
	*historyWorld
	key    string
	giveUp func()
}

// eachUnneededCase calls f before the entries are given up. The copy has runs from before they were appended.
func eachUnneededCase(t *testing.T, keep time.Duration, f func(w unneededCase)) {
	for _, prefix := range []string{"chains/", "packs/"} {
		for _, how := range []string{"trim", "delete", "trim after a restart"} {
			t.Run(fmt.Sprint(prefix, how), func(t *testing.T) {
				inHistoryWorld(t, func(w *historyWorld) {
					w.append("a", 1)
					w.runAfter(time.Hour, keep)
					w.runAfter(time.Hour, 0)
					w.append("a", 4)
					if prefix == "packs/" {
						w.collect()
					}
					if how == "trim after a restart" {
						w.restart()
						w.append("a", 1)
					}
					f(unneededCase{w, holding(w.T, w.source, prefix, "a", 3), func() {
						if how == "delete" {
							require.NoError(w, w.proc.Client().Delete(w.Context(), "a"))
							require.NoError(w, errorOf(w.proc.Client().PurgeTrash(w.Context(), "a", 0)))
						} else {
							require.NoError(w, w.log("a").Trim(w.Context(), 6))
						}
					}})
				})
			})
		}
	}
}

func (w unneededCase) verifyCopy(at time.Time) *offline.Report {
	r, err := offline.Verify(w.Context(), open(w.target), offline.VerifyOptions{Options: offline.Options{At: at}})
	require.NoError(w, err)
	return r
}

func (w unneededCase) loseEverywhere() {
	require.True(w, w.source.Lose(w.key))
	require.True(w, w.target.Lose(w.key))
}

func TestVerifyReportsWhatOnlyAnOlderRunNeeds(t *testing.T) {
	eachUnneededCase(t, 30*day, func(w unneededCase) {
		older := w.runAfter(time.Hour, 0)
		w.giveUp()
		w.runAfter(time.Hour, 0)
		last := w.runAfter(time.Hour, 0)
		for _, damage := range []func(){
			func() { w.target.Lose(w.key) },
			func() { flip(w.T, w.target, w.key, entry("a", 3)) },
		} {
			damage()
			require.NotEmpty(w, w.verifyCopy(older.Time).Problems)
			require.Empty(w, w.verifyCopy(last.Time).Problems)
			problems := w.verifyCopy(time.Time{}).Problems
			require.Len(w, problems, 1)
			require.Equal(w, w.key, problems[0].Object)
			require.Contains(w, problems[0].Detail, older.Time.Format(backup.TimeLayout))

			_, err := w.recheck()
			require.NoError(w, err)
			require.Empty(w, w.verifyCopy(older.Time).Problems)
		}
	})
}

func TestBackupReportsWhatOnlyAnOlderRunNeeds(t *testing.T) {
	eachUnneededCase(t, 10*day, func(w unneededCase) {
		w.runAfter(time.Hour, 0)
		w.giveUp()
		w.runAfter(time.Hour, 0)
		w.loseEverywhere()
		damaged := w.target.Clone()
		_, err := w.recheck()
		require.ErrorAs(w, err, new(*backup.DamageError))

		// So does the weekly search for missing objects. The runs before may have the entries in other objects, and stay.
		w.target = damaged
		w.clock = w.clock.Add(8 * day)
		r, _ := w.runDamaged(time.Hour)
		require.Equal(w, w.key, r.Damaged[0].Object)
		require.NotEmpty(w, w.verifyCopy(time.Time{}).Problems)

		w.acceptLoss(w.key)
		w.runAfter(time.Hour, 0)
		requireWhole(w.T, w.target)
	})
}

func TestUnreadableRunMayNeedALostObject(t *testing.T) {
	eachUnneededCase(t, day, func(w unneededCase) {
		w.runAfter(time.Hour, 0)
		manifest := lastKey(w.target, checkpoint.Prefix)
		w.giveUp()
		w.runAfter(time.Hour, 0)
		w.loseEverywhere()
		require.True(w, w.target.Lose(manifest))
		_, err := w.recheck()
		require.ErrorAs(w, err, new(*backup.DamageError))
	})
}

func TestCollectionEndsTheDamageOfAnOlderRun(t *testing.T) {
	eachUnneededCase(t, day, func(w unneededCase) {
		w.runAfter(time.Hour, 0)
		w.giveUp()
		w.loseEverywhere()
		_, err := w.recheck()
		require.ErrorAs(w, err, new(*backup.DamageError))
		w.collect()
		w.runAfter(time.Hour, 0)
		requireWhole(w.T, w.target)
	})
}

func TestLossThatNoKeptRunNeedsIsNoDamage(t *testing.T) {
	for _, keep := range []time.Duration{0, day} {
		eachUnneededCase(t, keep, func(w unneededCase) {
			if keep == 0 {
				w.runAfter(time.Hour, 0) // needs the object, and is not kept
			}
			w.giveUp()
			w.runAfter(time.Hour, 0)
			w.loseEverywhere()
			requireWhole(w.T, w.target)
			_, err := w.recheck()
			require.NoError(w, err)
			requireWhole(w.T, w.target)
		})
	}
}
