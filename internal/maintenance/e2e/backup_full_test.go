package e2e

import (
	"context"
	"io"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

// withQuota returns the copy, with so many bytes free.
func (w *historyWorld) withQuota(free int) *quotaStore {
	s := &quotaStore{Mem: w.target}
	s.used = s.storedBytes()
	s.leave(free)
	return s
}

// runInto makes a backup, which must not wait for space.
func (w *historyWorld) runInto(target blobstore.Raw, keep time.Duration) (*backup.Report, error) {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), 2*time.Minute)
	defer cancel()
	c := w.keeping(keep)
	c.Target = open(target)
	r, err := backup.Run(ctx, c)
	require.NoError(w, ctx.Err())
	return r, err
}

func TestFullTargetEndsTheRunAndShrinksFirst(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		runs := w.fill(7, 8*time.Hour)
		last := runs[len(runs)-1]
		w.churn()
		whole, then := w.target, w.clock
		// With 0 nothing can be written, and with 2,000 the run begins.
		for _, free := range []int{0, 2000} {
			for name, c := range map[string]struct {
				pause, keep time.Duration
				runs        uint64
			}{
				"off":     {time.Hour, backup.KeepNone, 1},
				"shorter": {time.Hour, 150 * time.Minute, 3},
			} {
				w.target, w.clock = whole.Clone(), then.Add(c.pause)
				store := w.withQuota(free)
				r, err := w.runInto(store, 0)
				require.Nil(w, r, name)
				require.ErrorAs(w, err, new(*backup.FullError), name)
				require.ErrorIs(w, err, syscall.EDQUOT)
				require.NotErrorIs(w, err, blobstore.ErrUnknown)
				require.Len(w, w.times(), len(runs))
				requireReads(w.T, w.target, last.Logs)

				r, err = w.runInto(store, c.keep)
				require.NoError(w, err, name)
				require.Equal(w, c.runs, r.Runs, name)
				require.Equal(w, uint64(len(runs))+1-c.runs, r.ExpiredRuns, name)
				require.Len(w, w.times(), int(c.runs))
				requireReads(w.T, w.target, r.Logs)
			}
		}

		// Runs that have expired go without a flag.
		w.target, w.clock = whole.Clone(), then
		for range 4 {
			w.runAfter(30*time.Minute, 0)
		}
		w.clock = w.clock.Add(3 * time.Hour)
		w.runAfter(0, 0)
		w.clock = w.clock.Add(3*time.Hour + time.Minute)
		r, err := w.runInto(w.withQuota(0), 0)
		require.NoError(w, err)
		require.Positive(w, r.ExpiredRuns)
		requireReads(w.T, w.target, r.Logs)

		// The last run stays, although the next one does not fit beside it.
		w.target, w.clock = whole.Clone(), then.Add(time.Hour)
		w.appendLarge("a", 200<<10)
		_, err = w.runInto(w.withQuota(0), backup.KeepNone)
		require.ErrorAs(w, err, new(*backup.FullError))
		require.Equal(w, []time.Time{last.Time}, w.times())
		w.requireRun(last)
	})
}

// appendLarge appends about so many bytes.
func (w *backupWorld) appendLarge(name string, bytes int) {
	writer, err := w.log(name).Writer(w.Context())
	require.NoError(w, err)
	for range bytes / 4096 {
		lsn, err := writer.Append(w.Context(), []byte(strings.Repeat("x", 4096)))
		require.NoError(w, err)
		w.ends[name] = lsn + 1
	}
	require.NoError(w, writer.Close())
}

// A run fills the target with entries that the cluster then trims.
func TestFullTargetDropsWhatAFailedRunLeft(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		w.fill(1, 0)
		store := w.withQuota(60 << 10)
		w.appendLarge("a", 120<<10)
		_, err := w.runInto(store, 0)
		require.ErrorAs(w, err, new(*backup.FullError))
		store.leave(0)
		w.churn()
		r, err := w.runInto(store, 0)
		require.NoError(w, err)
		requireRestores(w.T, w.target, r.Logs)
	})
}

func TestFullTargetKeepsTheLastCopyOfLostEntries(t *testing.T) {
	for _, keep := range []time.Duration{0, day} {
		inHistoryWorld(t, func(w *historyWorld) {
			w.appendLarge("old", 40<<10)
			w.append("a", 4)
			w.runAfter(time.Hour, keep)
			require.NoError(w, w.log("old").Trim(w.Context(), w.ends["old"]))
			only := holding(w.T, w.target, "chains/", "a", 2)
			w.collect()
			pack := holding(w.T, w.source, "packs/", "a", 2)
			require.True(w, w.source.Lose(pack))
			_, err := w.runInto(w.target, 0)
			require.ErrorAs(w, err, new(*backup.DamageError))

			store := w.withQuota(0)
			_, err = w.runInto(store, backup.KeepNone)
			require.ErrorContains(w, err, pack+" is lost")
			require.Contains(w, w.target.Keys(""), only)

			w.acceptLoss(pack)
			_, err = w.runInto(store, backup.KeepNone)
			require.NoError(w, err)
			require.NotContains(w, w.target.Keys(""), only)
			requireWhole(w.T, w.target)
		})
	}
}

// A later run stores entries while the full one looks for room, and the cluster then trims them.
func TestFullTargetKeepsTheObjectsOfALaterRun(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		w.fill(1, 0)
		w.appendLarge("a", 120<<10)
		c := w.keeping(0)
		c.Target = open(w.withQuota(60 << 10))
		var later *backup.Report
		snapshot, calls := c.Moment, 0
		c.Moment = func(ctx context.Context, to io.Writer) (_ backup.Moment, err error) {
			if calls++; calls == 2 {
				later, err = w.runInto(w.target, 0)
				require.NoError(w, err)
				w.churn()
			}
			return snapshot(ctx, to)
		}
		_, err := backup.Run(w.Context(), c)
		require.ErrorContains(w, err, "another backup")
		requireReads(w.T, w.target, later.Logs)
	})
}

// The entries of a failed run are trimmed before the next. In a history, they would stay as long as that one does.
func TestRunDeletesWhatAFailedOneLeft(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		w.append("a", 1)
		first := w.beginByDefault()
		store := w.withQuota(200 << 10)
		w.appendLarge("a", 400<<10)
		_, err := w.runInto(store, 0)
		require.ErrorAs(w, err, new(*backup.FullError))
		failed, filled := w.target, store.storedBytes()
		w.churn()
		for _, free := range []int{0, 1 << 20} { // with 0 the probe fails
			w.target = failed.Clone()
			store = w.withQuota(free)
			r, err := w.runInto(store, 0)
			require.NoError(w, err)
			require.Zero(w, r.ExpiredRuns)
			require.Greater(w, r.DeletedBytes, uint64(100<<10))
			require.Less(w, store.storedBytes(), filled-100<<10)
			w.requireRun(first)
			requireReads(w.T, w.target, r.Logs)
		}
	})
}

// neverFrees is a store whose quota does not count deletions. It takes records all the same.
type neverFrees struct{ *quotaStore }

func (s neverFrees) Create(ctx context.Context, key string, parts [][]byte) error {
	if strings.HasPrefix(key, backup.Prefix) {
		return s.Mem.Create(ctx, key, parts)
	}
	return s.quotaStore.Create(ctx, key, parts)
}

func (s neverFrees) Delete(ctx context.Context, key string) error { return s.Mem.Delete(ctx, key) }
