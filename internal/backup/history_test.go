package backup_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/backup"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

const day = 24 * time.Hour

// historyWorld is a world whose backups have a clock of their own, so that weeks pass at no cost.
type historyWorld struct {
	*world
	clock time.Time
}

func inHistoryWorld(t *testing.T, f func(w *historyWorld)) {
	bubble.Test(t, func(t *testing.T) { f(&historyWorld{world: newWorld(t), clock: time.Now().UTC()}) })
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

func (w *historyWorld) history() *backup.History {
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

		h := w.history()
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
		requireReads(w.T, w.target, runs[len(runs)-1].Logs)

		_, err := backup.OpenAt(w.Context(), open(w.target), runs[0].Time.Add(-time.Millisecond))
		require.ErrorIs(w, err, backup.ErrNoRun)
		require.ErrorContains(w, err, runs[0].Time.Format(backup.TimeLayout))
		_, err = backup.OpenAt(w.Context(), open(w.source), w.clock)
		require.ErrorIs(w, err, backup.ErrNotCopy)
	})
}
