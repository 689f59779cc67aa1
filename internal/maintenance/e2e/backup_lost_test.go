package e2e

import (
	"bytes"
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/wal/offline"
)

func lastKey(mem *blobtest.Mem, prefix string) string {
	keys := mem.Keys(prefix)
	return keys[len(keys)-1]
}

func (w *historyWorld) requireDamagedAt(at time.Time, says string) {
	w.Helper()
	_, err := backup.OpenAt(w.Context(), open(w.target), at)
	require.ErrorIs(w, err, backup.ErrDamaged)
	require.ErrorContains(w, err, says)
}

// runAfterLoss makes a backup, which must report one lost run and delete nothing.
func (w *historyWorld) runAfterLoss() *backup.Report {
	w.Helper()
	before := w.target.Keys("")
	w.clock = w.clock.Add(time.Hour)
	r, err := backup.Run(w.Context(), w.keeping(0))
	require.ErrorIs(w, err, backup.ErrDamaged)
	require.EqualValues(w, 1, r.LostRuns)
	require.Zero(w, r.ExpiredRuns)
	require.Subset(w, w.target.Keys(""), before)
	require.Len(w, w.times(), int(r.Runs))
	return r
}

// interruptRun ends a backup just before its commit.
func (w *historyWorld) interruptRun() {
	w.Helper()
	faults := blobtest.NewFaults(w.target)
	commit := faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "backup/records/", Skip: 1, Hang: true})
	ctx, cancel := context.WithTimeout(w.Context(), time.Second)
	defer cancel()
	c := w.keeping(0)
	c.Target = open(faults)
	_, err := backup.Run(ctx, c)
	require.Error(w, err)
	require.NotZero(w, commit.Hits())
}

func TestBackupsGoOnAfterALostRecord(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		runs := w.fill(5, 3*time.Hour) // the last lets the first expire
		whole, then := w.target, w.clock
		record := lastKey(whole, "backup/records/")
		before := runs[3].Time.Format(backup.TimeLayout)
		for says, damage := range map[string]func(){
			record + " is corrupt": func() { flip(w.T, w.target, record, `oldest"`) },
			record + " is missing": func() { require.True(w, w.target.Lose(record)) },
		} {
			w.target, w.clock = whole.Clone(), then
			damage()
			for range 2 {
				_, err := backup.Open(w.Context(), open(w.target))
				require.ErrorIs(w, err, backup.ErrDamaged)
				w.requireDamagedAt(time.Time{}, says)
				w.requireDamagedAt(runs[4].Time, before)
				require.Equal(w, says, w.kept().Damage)
				require.Equal(w, []time.Time{runs[1].Time, runs[2].Time, runs[3].Time}, w.times())
				require.Equal(w, runs[2].Time, w.openAt(runs[2].Time.Add(time.Minute)).Run().Time)
				w.interruptRun()
			}
			w.requireRun(runs[3])

			next := w.runAfterLoss()
			require.Equal(w, next.Time, w.openAt(time.Time{}).Run().Time)
			w.requireDamagedAt(runs[4].Time, "between those of "+before)
			w.fill(3, 0)
			require.Equal(w, next.Time, w.times()[0], "runs expire again")
			require.NotContains(w, w.target.Keys(""), record)
			requireWhole(w.T, w.target)
		}

		w.target = whole
		w.interruptRun()
		require.Equal(w, runs[4].Time, w.openAt(time.Time{}).Run().Time, "an interrupted run is no loss")
	})
}

func TestLostRecordOfACopyWithoutAHistory(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		for range 2 { // the first run, and a later one
			w.fill(1, 0)
			flip(w.T, w.target, lastKey(w.target, "backup/records/"), `tails"`)
			w.requireDamagedAt(time.Time{}, "is corrupt")
			w.runAfterLoss()
		}
		runs := w.fill(2, 0)
		require.True(w, w.target.Lose(lastKey(w.target, "backup/records/")))
		w.requireDamagedAt(time.Time{}, "is missing")
		w.requireRun(runs[0])
		requireRestores(w.T, w.target, w.runAfterLoss().Logs)

		// The record before that of a recovery does not make the cluster's bucket a copy again.
		recoverOn(w.T, homeOn(w.T, w.target))
		w.target.Put(lastKey(w.target, "backup/records/"), []byte("{"))
		before := objects(w.target)
		_, err := w.try(w.target)
		require.ErrorIs(w, err, fragment.ErrCorrupt)
		require.Equal(w, before, objects(w.target))
	})
}

func TestNoRunStandsInForALostOne(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		runs := w.fill(4, day)
		whole := w.target
		w.target = whole.Clone()
		require.True(w, w.target.Lose(whole.Keys("backup/runs/")[0]))
		w.requireDamagedAt(runs[0].Time, "a run from before")

		w.target = whole
		require.True(w, whole.Lose(whole.Keys("backup/runs/")[2]))
		check := func() {
			w.requireDamagedAt(runs[2].Time, "between those of "+runs[1].Time.Format(backup.TimeLayout))
			require.Equal(w, runs[0].Time, w.openAt(runs[0].Time.Add(time.Minute)).Run().Time)
			require.Equal(w, runs[1].Time, w.openAt(runs[1].Time).Run().Time)
			require.Equal(w, runs[3].Time, w.openAt(runs[3].Time.Add(time.Minute)).Run().Time)
		}
		check()
		require.EqualValues(w, 4, w.runAfterLoss().Runs)
		require.EqualValues(w, 5, w.runAfter(time.Hour, 0).Runs)
		check()
	})
}

// The copy loses each derived object of a run that differs from the one before it in a deletion and a compaction.
func TestRecoveryTakesWhatACopyHasLeft(t *testing.T) {
	for _, keep := range []time.Duration{0, day} {
		inHistoryWorld(t, func(w *historyWorld) {
			w.append("a", 3)
			w.append("deleted", 2)
			first := w.runAfter(time.Hour, keep)
			require.NoError(w, w.proc.Client().Delete(w.Context(), "deleted"))
			w.append("a", 3)
			w.append("new", 4)
			w.collect()
			w.appendTail("a", 2)
			last := w.runAfter(time.Hour, 0)
			whole := w.target
			manifest, part := lastKey(whole, "checkpoints/"), lastKey(whole, "checkpoint-parts/")
			lose := func(keys ...string) {
				for _, key := range keys {
					require.True(w, w.target.Lose(key))
				}
			}
			for name, c := range map[string]struct {
				damage                 func()
				harmless, metadataLost bool
			}{
				"manifest":        {damage: func() { lose(manifest) }},
				"part":            {damage: func() { lose(part) }, metadataLost: true},
				"checkpoint":      {damage: func() { lose(manifest, part) }, metadataLost: true},
				"all checkpoints": {damage: func() { lose(whole.Keys("checkpoint")...) }, metadataLost: true},
				"no cluster.json": {damage: func() { lose(fragment.ClusterKey) }},
				"cluster.json":    {damage: func() { w.target.Put(fragment.ClusterKey, []byte{}) }},
				"cluster's id":    {damage: func() { w.target.Put(fragment.ClusterKey, []byte(`{"version":1,"cluster":"XYZW"}`)) }},
				"boot":            {damage: func() { w.target.Put(lastKey(whole, "nodes/"), []byte{}) }, harmless: true},
			} {
				w.Log(keep, name)
				w.target = whole.Clone()
				c.damage()
				verified, err := offline.Verify(w.Context(), open(w.target), offline.VerifyOptions{})
				require.NoError(w, err)
				require.Equal(w, !c.harmless, verified.Damaged())
				if b, err := offline.Open(w.Context(), open(w.target), offline.Options{}); err != nil {
					require.ErrorIs(w, err, offline.ErrNoCheckpoint)
				} else if c.metadataLost {
					require.ErrorContains(w, b.Checkpoint().Damage, "deleted logs")
				} else {
					require.Equal(w, manifest, b.Checkpoint().Key)
				}

				d := w.newDrill(keep == 0)
				recovered := d.recover(time.Time{})
				require.Equal(w, c.metadataLost, recovered.MetadataLost)
				require.Zero(w, recovered.DamagedTotal)
				if !c.metadataLost {
					d.requireServes(last)
					continue
				}
				requireWhole(w.T, d.mem)
				b, err := offline.Open(w.Context(), open(d.mem), offline.Options{})
				require.NoError(w, err)
				var ends []fragment.LSN // a compacted log may have lost its name
				for _, l := range b.Logs() {
					if l.End > 3 {
						ends = append(ends, l.End)
					}
				}
				require.Equal(w, []fragment.LSN{w.ends["a"], w.ends["new"]}, ends)
				if keep > 0 && name == "part" {
					d = w.newDrill(false)
					d.recover(first.Time)
					d.requireServes(first)
				}
			}
		})
	}
}

func TestHistoryWithoutItsPeriodKeepsEveryRun(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		first := w.fill(3, 30*day)[0]
		for _, key := range w.target.Keys("backup/records/") {
			require.True(w, w.target.Lose(key))
		}
		verified, err := offline.Verify(w.Context(), open(w.target), offline.VerifyOptions{})
		require.NoError(w, err)
		require.True(w, verified.Damaged(), "no run can be restored")
		require.Equal(w, offline.RepairRecheck, verified.Next.Repair)
		w.runAfterLoss()
		for range 10 {
			var warnings bytes.Buffer
			w.clock = w.clock.Add(day)
			c := w.keeping(0)
			c.Logger = slog.New(slog.NewTextHandler(&warnings, nil))
			_, err := backup.Run(w.Context(), c)
			require.NoError(w, err)
			require.Contains(w, warnings.String(), "--keep")
		}
		require.Equal(w, first.Time, w.times()[0])
		require.EqualValues(w, 4, w.runAfter(day, 3*day).Runs)
	})
}

func TestFullTargetSaysWhatCanHelp(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		failure := func() (full *backup.FullError) {
			_, err := w.runInto(w.withQuota(1), 0)
			require.ErrorAs(w, err, &full)
			return full
		}
		w.append("a", 1)
		require.NotContains(w, failure().Error(), "keeps its last run")
		w.fill(1, 0)
		require.ErrorContains(w, failure(), "keeps its last run")
		require.Zero(w, failure().OlderRuns)
		w.fill(5, 30*day)
		w.clock = w.clock.Add(2 * day) // the runs of these days have failed
		require.EqualValues(w, 5, failure().OlderRuns)
		r, err := w.runInto(w.withQuota(0), day)
		require.NoError(w, err)
		require.EqualValues(w, 6, r.ExpiredRuns)
	})
}
