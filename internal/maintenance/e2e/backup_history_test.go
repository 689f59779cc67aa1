package e2e

import (
	"context"
	"errors"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

const day = 24 * time.Hour

// historyWorld is a world whose backups have a clock of their own, so that weeks pass at no cost.
type historyWorld struct {
	*backupWorld
	clock time.Time
}

func inHistoryWorld(t *testing.T, f func(w *historyWorld)) {
	bubble.Test(t, func(t *testing.T) { f(&historyWorld{backupWorld: newBackupWorld(t), clock: time.Now().UTC()}) })
}

func (w *historyWorld) keeping(keep time.Duration) backup.Config {
	c := w.config(w.source, w.target)
	c.Keep = keep
	c.Now = func() time.Time { return w.clock }
	return c
}

// runAfter moves the clock, and makes a backup.
func (w *historyWorld) runAfter(pause, keep time.Duration) *backup.Report {
	w.Helper()
	w.clock = w.clock.Add(pause)
	r, err := backup.Run(w.Context(), w.keeping(keep))
	require.NoError(w, err)
	return r
}

func (w *historyWorld) kept() *backup.History {
	w.Helper()
	h, err := backup.ReadHistory(w.Context(), open(w.target))
	require.NoError(w, err)
	return h
}

func (w *historyWorld) openAt(at time.Time) *backup.View {
	w.Helper()
	v, err := backup.OpenAt(w.Context(), open(w.target), at)
	require.NoError(w, err)
	return v
}

// requireRun checks that the copy shows a run as it was reported, and that the run's objects alone restore it.
func (w *historyWorld) requireRun(r *backup.Report) {
	w.Helper()
	v := w.openAt(r.Time)
	require.Equal(w, r.RaftIndex, v.Run().RaftIndex)
	verified, err := offline.Verify(w.Context(), v, offline.VerifyOptions{})
	require.NoError(w, err)
	require.Empty(w, verified.Problems)
	b, err := offline.Open(w.Context(), v, offline.Options{})
	require.NoError(w, err)
	var got []backup.Range
	for _, l := range b.Logs() {
		got = append(got, backup.Range{Log: l.Name, First: l.First, End: l.End})
	}
	require.ElementsMatch(w, r.Logs, got)

	alone := blobtest.NewMem()
	for key, err := range v.Objects(w.Context()) {
		require.NoError(w, err)
		object, _ := w.target.Object(key)
		alone.Put(key, object)
	}
	requireRestores(w.T, alone, r.Logs)
}

func TestEveryKeptRunStaysAsItWas(t *testing.T) {
	setSkipAfter(t, 2)
	inHistoryWorld(t, func(w *historyWorld) {
		var runs []*backup.Report
		run := func(keep time.Duration) { runs = append(runs, w.runAfter(time.Hour, keep)) }
		w.append("a", 20)
		w.append("b", 5)
		run(0) // the history starts on an existing copy
		w.appendTail("a", 3)
		run(30 * day)
		w.restart() // seals the chain where the last run's tail ends
		w.append("a", 10)
		run(0)
		require.NoError(w, w.proc.Client().Delete(w.Context(), "b"))
		require.NoError(w, w.log("a").Trim(w.Context(), 30))
		for range 3 {
			w.collect()
			w.append("a", 2)
			run(0)
		}

		h := w.kept()
		require.Equal(w, 30*day, h.Keep)
		require.Len(w, h.Runs, len(runs))
		for i, r := range runs {
			require.Equal(w, r.Time, h.Runs[i].Time)
			require.Equal(w, h.Runs[i], w.openAt(r.Time.Add(time.Hour-time.Millisecond)).Run())
			byID, err := backup.OpenRun(w.Context(), open(w.target), h.Runs[i].ID)
			require.NoError(w, err)
			require.Equal(w, h.Runs[i], byID.Run())
			w.requireRun(r)
		}
		require.Greater(w, h.Runs[2].Bytes, h.Runs[1].Bytes)
		alone := blobtest.NewMem()
		_, err := w.try(alone)
		require.NoError(w, err)
		fresh, err := backup.OpenAt(w.Context(), open(alone), time.Time{})
		require.NoError(w, err)
		require.Equal(w, fresh.Run().Bytes, h.Runs[len(runs)-1].Bytes, "the size includes what a run shares")
		requireReads(w.T, w.target, runs[len(runs)-1].Logs)

		_, err = backup.OpenAt(w.Context(), open(w.target), runs[0].Time.Add(-time.Millisecond))
		require.ErrorIs(w, err, backup.ErrNoRun)
		require.ErrorContains(w, err, runs[0].Time.Format(backup.TimeLayout))
		_, err = backup.OpenAt(w.Context(), open(w.source), w.clock)
		require.ErrorIs(w, err, backup.ErrNotCopy)
	})
}

// times returns those of the kept runs.
func (w *historyWorld) times() (all []time.Time) {
	h := w.kept()
	require.Zero(w, h.Missing)
	for _, run := range h.Runs {
		all = append(all, run.Time)
	}
	return all
}

// churn makes the last run's entries garbage.
func (w *historyWorld) churn() {
	w.append("a", 3)
	require.NoError(w, w.log("a").Trim(w.Context(), w.ends["a"]-2))
	w.collect()
}

// fill makes n hourly runs with entries of their own.
func (w *historyWorld) fill(n int, keep time.Duration) (runs []*backup.Report) {
	for range n {
		w.churn()
		runs = append(runs, w.runAfter(time.Hour, keep))
	}
	return runs
}

func TestOldRunsExpireWithTheirObjects(t *testing.T) {
	setSkipAfter(t, 2)
	inHistoryWorld(t, func(w *historyWorld) {
		first := w.fill(1, 10*time.Hour)[0]
		only := holding(w.T, w.target, "", "a", 3)
		runs := w.fill(10, 0)
		require.Equal(w, first.Time, w.times()[0], "it is exactly as old as the period")
		reader, err := offline.Open(w.Context(), open(w.target), offline.Options{At: first.Time})
		require.NoError(w, err)

		last := w.fill(1, 0)[0]
		require.EqualValues(w, 1, last.ExpiredRuns)
		require.EqualValues(w, 11, last.Runs)
		require.Equal(w, runs[0].Time, w.times()[0])
		require.Len(w, w.target.Keys("backup/runs/"), 10)
		require.Len(w, w.target.Keys("checkpoints/"), 11)
		require.NotContains(w, w.target.Keys(""), only)
		w.requireRun(runs[0])

		failures := 0
		for _, err := range reader.Read(w.Context(), reader.Logs()[0], offline.ReadOptions{}) {
			require.ErrorIs(w, err, backup.ErrRunGone, "an expired run is no loss, and no other run takes its place")
			failures++
		}
		require.Equal(w, 1, failures)

		recheck := w.keeping(0)
		recheck.Recheck = true
		r, err := backup.Run(w.Context(), recheck)
		require.NoError(w, err)
		require.Equal(w, last.Time.Add(time.Millisecond), r.Time, "two runs never have one time")
		require.EqualValues(w, 1, r.ExpiredRuns)
		w.requireRun(runs[1])
		requireWhole(w.T, w.target)
	})
}

func TestPausesAndWrongClocksSpareTheHistory(t *testing.T) {
	const keep = 10 * time.Hour
	const year = 365 * day
	inHistoryWorld(t, func(w *historyWorld) {
		w.append("a", 1)
		w.appendTail("a", 1)
		for range 11 {
			w.runAfter(time.Hour, keep)
		}
		full, then := w.target, w.clock
		// Each case has the gaps between runs, and how many of the 11 runs are left after those.
		for name, c := range map[string]struct {
			gaps []time.Duration
			left int
		}{
			"hourly":              {[]time.Duration{time.Hour, time.Hour}, 9},
			"less often":          {[]time.Duration{3 * time.Hour, 3 * time.Hour}, 5},
			"paused":              {[]time.Duration{40 * day, time.Hour, time.Hour}, 11},
			"paused, then over":   {[]time.Duration{40 * day, keep / 2, keep / 2}, 0},
			"nearly the period":   {[]time.Duration{keep - time.Minute}, 11},
			"once ahead":          {[]time.Duration{year, -year + time.Hour}, 10},
			"once behind":         {[]time.Duration{-year, year + time.Hour}, 11},
			"one machine ahead":   {[]time.Duration{year, -year, year, -year, year, -year}, 11},
			"rarer than the rule": {[]time.Duration{day, day}, 0},
		} {
			w.target, w.clock = full.Clone(), then
			old := w.times()
			for _, gap := range c.gaps {
				r := w.runAfter(gap, 0)
				require.Equal(w, r.Time, w.openAt(r.Time).Run().Time, name)
			}
			require.Len(w, w.times(), c.left+len(c.gaps), name)
			require.Subset(w, w.times(), old[len(old)-c.left:], name)

			// Whatever has happened, the history gets back to its usual length.
			for range 7 {
				w.runAfter(4*time.Hour, 0)
			}
			require.Len(w, w.times(), 3, name)
		}
	})
}

func TestShorteningAsksFirst(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		runs := w.fill(4, 30*day)
		before := objects(w.target)
		refused := errors.New("no")
		c := w.keeping(90 * time.Minute)
		want := backup.Plan{KeptBefore: 30 * day, Keep: 90 * time.Minute, Runs: 4, Expired: 2}
		c.Approve = func(p backup.Plan) error {
			require.Equal(w, want, p)
			return refused
		}
		_, err := backup.Run(w.Context(), c)
		require.ErrorIs(w, err, refused)
		previewed, err := backup.Preview(w.Context(), c)
		require.NoError(w, err)
		require.Equal(w, want, previewed)
		require.Equal(w, before, objects(w.target))

		require.EqualValues(w, 2, w.runAfter(0, c.Keep).ExpiredRuns)
		require.Equal(w, runs[2].Time, w.times()[0])
		require.Contains(w, newestRecord(w.target), `"version":2`, "earlier releases refuse it")
		view, err := backup.Open(w.Context(), open(w.target))
		require.NoError(w, err)
		require.ErrorIs(w, view.(*backup.View).TakeOver(w.Context(), open(w.target)), backup.ErrKeepsHistory)

		last := w.runAfter(time.Hour, backup.KeepNone)
		require.EqualValues(w, 3, last.ExpiredRuns)
		require.Equal(w, []time.Time{last.Time}, w.times())
		require.Empty(w, w.target.Keys("backup/runs/"))
		require.Len(w, w.target.Keys("checkpoints/"), 2)
		require.Contains(w, newestRecord(w.target), `"version":1`)
		requireRestores(w.T, w.target, last.Logs)
	})
}

func newestRecord(mem *blobtest.Mem) string {
	keys := mem.Keys("backup/records/")
	b, _ := mem.Object(keys[len(keys)-1])
	return string(b)
}

func TestHistoryBeginsWithARunOfAnEarlierRelease(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		old := w.fill(1, 0)[0]
		record, _, _ := strings.Cut(newestRecord(w.target), `,"run":`)
		w.target.Put("backup/records/0000000000000002", []byte(record+`},"nonce":"x"}`))
		id := w.kept().Runs[0].ID
		_, err := backup.OpenAt(w.Context(), open(w.target), w.clock)
		require.ErrorIs(w, err, backup.ErrNoRun)

		w.fill(3, day)
		run := w.kept().Runs[0]
		require.True(w, run.Undated)
		require.Equal(w, id, run.ID)
		old.Time = run.Time
		w.requireRun(old)
	})
}

func TestHistoryIsBounded(t *testing.T) {
	setRunsMax(t, 3)
	inHistoryWorld(t, func(w *historyWorld) {
		w.fill(3, day)
		before := objects(w.target)
		_, err := backup.Run(w.Context(), w.keeping(0))
		require.ErrorIs(w, err, api.ErrInvalid)
		require.ErrorContains(w, err, "the limit is 3")
		require.Equal(w, before, objects(w.target))
		require.EqualValues(w, 3, w.runAfter(0, 90*time.Minute).Runs)
	})
}

// A run that lets another expire is killed after each of its writes. Every run that the copy then lists is whole.
func TestHistoryKilledAtEveryWrite(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		runs := w.fill(3, day)
		w.churn()
		w.appendTail("a", 1)
		before := w.target
		outcomes := make(map[bool]int)
		for writes := int64(1); ; writes++ {
			w.target = before.Clone()
			ctx, kill := context.WithCancel(w.Context())
			faults := blobtest.NewFaults(w.target)
			var done atomic.Int64
			faults.Hook(func(_ context.Context, op blobtest.Op) error {
				if (op.Kind == blobtest.Create || op.Kind == blobtest.Delete) && !strings.HasPrefix(op.Key, "probe/") && done.Add(1) > writes {
					kill()
					return context.Canceled
				}
				return nil
			})
			c := w.keeping(90 * time.Minute)
			c.Target = open(faults)
			r, _ := backup.Run(ctx, c) // the report says whether it has committed
			kill()
			if done.Load() <= writes {
				break
			}
			outcomes[r != nil]++
			keep, oldest := day, runs[0]
			if r != nil {
				keep, oldest = c.Keep, runs[1]
			}
			require.Equal(w, keep, w.kept().Keep)
			requireWhole(w.T, w.target)
			require.EqualValues(w, 4, w.runAfter(0, 0).Runs)
			require.Equal(w, oldest.Time, w.times()[0])
			require.Len(w, w.target.Keys("backup/runs/"), 3)
			requireWhole(w.T, w.target)
		}
		require.Greater(w, outcomes[false], 5)
		require.Greater(w, outcomes[true], 2)
	})
}

// The earlier of two runs cannot commit its shorter period. Its longer one counts from its beginning.
func TestOverlappingRunsLoseNoHistory(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		first := w.fill(2, day)[0]
		for keep, want := range map[time.Duration]time.Duration{backup.KeepNone: day, 2 * day: 2 * day} {
			w.runAfter(time.Hour, day)
			w.append("a", 1)
			source := blobtest.NewFaults(w.source)
			held := source.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: "chains/", Hang: true})
			c := w.keeping(keep)
			c.Source = open(source)
			var err error
			var running sync.WaitGroup
			running.Go(func() { _, err = backup.Run(w.Context(), c) })
			require.NoError(w, held.Wait(w.Context(), 1))
			w.runAfter(time.Hour, 0)
			held.Release()
			running.Wait()
			require.ErrorIs(w, err, fs.ErrExist)
			require.Equal(w, want, w.kept().Keep)
			require.Equal(w, first.Time, w.times()[0])
			requireWhole(w.T, w.target)
		}
	})
}

func TestDamageKeepsOldRuns(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		first := w.fill(11, 10*time.Hour)[0]
		w.append("a", 1)
		key := holding(w.T, w.source, "chains/", "a", w.ends["a"]-1)
		intact := flip(w.T, w.source, key, entry("a", w.ends["a"]-1))
		w.clock = w.clock.Add(time.Hour)
		r, err := backup.Run(w.Context(), w.keeping(0))
		require.ErrorAs(w, err, new(*backup.DamageError))
		require.EqualValues(w, 1, r.HeldRuns)
		require.EqualValues(w, 1, w.openAt(r.Time).Run().Damaged)
		w.requireRun(first)

		w.source.Put(key, intact)
		require.EqualValues(w, 2, w.runAfter(time.Hour, 0).ExpiredRuns)
		requireWhole(w.T, w.target)
	})
}

func TestVerifyChecksEveryRun(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		runs := w.fill(4, day)
		whole := w.target
		verify := func(at time.Time) *offline.Report {
			r, err := offline.Verify(w.Context(), open(w.target), offline.VerifyOptions{Options: offline.Options{At: at}})
			require.NoError(w, err)
			return r
		}
		require.EqualValues(w, 4, verify(time.Time{}).Runs)

		data := holding(w.T, whole, "", "a", 6)
		second := whole.Keys("backup/runs/")[1]
		for name, c := range map[string]struct {
			damage func()
			object string
		}{
			"an entry":     {func() { flip(w.T, w.target, data, entry("a", 6)) }, data},
			"a checkpoint": {func() { w.target.Lose(whole.Keys("checkpoint-parts/")[1]) }, whole.Keys("checkpoints/")[1]},
			"a run":        {func() { w.target.Put(second, []byte("{")) }, second},
			"a lost run":   {func() { w.target.Lose(second) }, "backup/runs/"},
		} {
			w.target = whole.Clone()
			c.damage()
			r := verify(time.Time{})
			require.True(w, r.Damaged(), name)
			require.Len(w, r.Problems, 1, name)
			require.Equal(w, c.object, r.Problems[0].Object, name)
			if name != "a lost run" {
				require.Contains(w, r.Problems[0].Detail, runs[1].Time.Format(backup.TimeLayout), name)
			}
			require.True(w, verify(runs[3].Time).OK(), name)
			if name != "a lost run" {
				require.EqualValues(w, 5, w.runAfter(0, 0).Runs, name)
			}
		}

		w.target = whole
		require.True(w, whole.Lose(second))
		require.EqualValues(w, 1, w.kept().Missing)
		recheck := w.keeping(0)
		recheck.Recheck = true
		_, err := backup.Run(w.Context(), recheck)
		require.ErrorIs(w, err, backup.ErrDamaged)
		require.Len(w, w.times(), 4)
	})
}
