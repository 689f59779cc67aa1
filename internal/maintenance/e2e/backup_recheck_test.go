package e2e

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/offline"
)

func (w *historyWorld) recheck() (*backup.Report, error) {
	w.clock = w.clock.Add(time.Minute)
	c := w.keeping(0)
	c.Recheck = true
	return backup.Run(w.Context(), c)
}

func TestRecheckReplacesEveryDamagedObject(t *testing.T) {
	for _, split := range []bool{false, true} {
		if split {
			old := indexstore.Limits
			t.Cleanup(func() { indexstore.Limits = old })
			indexstore.Limits.Whole = 1
		}
		inHistoryWorld(t, func(w *historyWorld) {
			w.history()
			w.appendTail("a", 2)
			first := w.runAfter(time.Hour, 0)
			intact := objects(w.target)
			for name, spoil := range map[string]func([]byte) []byte{
				"empty":     func([]byte) []byte { return []byte{} },
				"cut short": func(b []byte) []byte { return b[:len(b)/2] },
				"zeroed":    func(b []byte) []byte { return slices.Concat(b[:len(b)/2], []byte{0, 0xff, 0}, b[len(b)/2+3:]) },
			} {
				var spoiled []string
				for key, b := range intact {
					if !strings.HasPrefix(key, backup.Prefix) {
						w.target.Put(key, spoil([]byte(b)))
						spoiled = append(spoiled, key)
					}
				}
				_, err := w.recheck()
				require.NoError(w, err, name)
				now := objects(w.target)
				for _, key := range spoiled {
					require.True(w, intact[key] == now[key], "%s: %s", name, key)
				}
				requireReads(w.T, w.target, first.Logs)
			}

			// Damage in the cluster's bucket does not reach an intact object.
			pack := holding(w.T, w.source, "packs/", "b", 3)
			flip(w.T, w.source, pack, entry("b", 3))
			_, err := w.recheck()
			require.NoError(w, err)
			require.Equal(w, intact[pack], objects(w.target)[pack])
		})
	}
}

func TestRecheckEndsTheDamageOfOlderRuns(t *testing.T) {
	inHistoryWorld(t, func(w *historyWorld) {
		runs := w.fill(4, day)
		whole, then := w.target, w.clock
		data := holding(w.T, whole, "", "a", 6)
		original, _ := whole.Object(data)
		for name, c := range map[string]struct {
			damage func()
			runs   int // of the four
		}{
			"an entry":            {func() { flip(w.T, w.target, data, entry("a", 6)) }, 4},
			"an object":           {func() { w.target.Lose(data) }, 4},
			"a checkpoint":        {func() { w.target.Lose(whole.Keys("checkpoint-parts/")[1]) }, 4},
			"the last checkpoint": {func() { w.target.Lose(lastKey(whole, "checkpoint-parts/")) }, 4},
			"a run":               {func() { w.target.Put(whole.Keys("backup/runs/")[1], []byte("{")) }, 3},
		} {
			w.target, w.clock = whole.Clone(), then
			c.damage()
			verified, err := offline.Verify(w.Context(), open(w.target), offline.VerifyOptions{})
			require.True(w, err != nil || verified.Damaged(), name)
			_, err = w.recheck()
			require.ErrorIs(w, err, backup.ErrDamaged, name)
			requireWhole(w.T, w.target)
			require.Len(w, w.times(), c.runs+1, name)
			_, err = w.recheck()
			require.NoError(w, err, name)
			require.NotNil(w, w.runAfter(time.Hour, backup.KeepNone))
			require.Empty(w, w.target.Keys("backup/damaged/"), name)
			requireWhole(w.T, w.target)
		}

		// The cluster has not collected the object yet.
		w.target, w.clock = whole, then
		whole.Put(data, bytes.Repeat([]byte{0}, len(original)))
		w.source.Put(data, original)
		_, err := w.recheck()
		require.NoError(w, err)
		w.requireRun(runs[1])
	})
}

func TestLostIndexObjectOfOlderRunsIsReportedOnce(t *testing.T) {
	old := indexstore.Limits
	t.Cleanup(func() { indexstore.Limits = old })
	indexstore.Limits.Whole = 1
	inHistoryWorld(t, func(w *historyWorld) {
		w.fill(4, day)
		whole, then := w.target, w.clock
		parts := 0
		for _, key := range slices.Concat(whole.Keys("index/"), whole.Keys("packs/")) {
			stem, hasCopies := strings.CutSuffix(key, "-a")
			if _, inSource := w.source.Object(key); inSource || !hasCopies {
				continue
			}
			w.target, w.clock = whole.Clone(), then
			require.True(w, w.target.Lose(key))
			require.True(w, w.target.Lose(stem+"-b"))
			_, err := w.recheck()
			if err == nil { // no run needs it
				continue
			}
			require.ErrorIs(w, err, backup.ErrDamaged)
			for range 2 {
				_, again := w.recheck()
				require.NoError(w, again, key)
				requireWhole(w.T, w.target)
			}
			require.ErrorContains(w, err, key)
			if strings.Contains(key, "/part-") {
				parts++
			}
		}
		require.Positive(w, parts)
	})
}

func TestBackupsGoOnWithoutAnyRecord(t *testing.T) {
	for _, keep := range []time.Duration{0, day} {
		inHistoryWorld(t, func(w *historyWorld) {
			runs := w.fill(3, keep)
			whole, then := w.target, w.clock
			for _, missing := range []bool{false, true} {
				w.target, w.clock = whole.Clone(), then
				for _, key := range whole.Keys("backup/records/") {
					if missing {
						w.target.Lose(key)
					} else {
						w.target.Put(key, []byte("{"))
					}
				}
				if !missing {
					_, err := backup.Open(w.Context(), open(w.target))
					require.ErrorIs(w, err, fragment.ErrCorrupt)
					require.ErrorContains(w, err, "copy the bucket without backup/")
				}
				w.runAfterLoss()
				if keep > 0 {
					w.requireRun(runs[0])
				}
				requireReads(w.T, w.target, w.runAfter(time.Hour, 0).Logs)
			}

			for _, key := range whole.Keys(backup.Prefix) {
				whole.Lose(key)
			}
			requireRestores(w.T, whole, runs[2].Logs)
		})
	}
}
