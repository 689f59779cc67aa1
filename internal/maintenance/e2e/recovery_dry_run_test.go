package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/trash"
)

func (w *world) dryRun(c node.RecoverConfig) *adopt.Report {
	c.Store = w.bucket()
	c.DataDir = w.Node(0).Dir
	c.DryRun = true
	r, err := node.OpenRecovery(w.Context(), c)
	require.NoError(w, err)
	report, err := r.Look(w.Context())
	require.NoError(w, errors.Join(err, r.Close()))
	return report
}

func TestDryRunReadsTheJournals(t *testing.T) {
	inWorld(t, 1, oneCopy, func(w *world) {
		log := w.create("a", journalLog)
		for range 3 {
			w.append(log)
		}
		c := node.RecoverConfig{JournalDirs: w.loseAll()}
		files, err := filepath.Glob(filepath.Join(c.JournalDirs[0], "*", "*.journal"))
		require.NoError(w, err)
		require.Len(w, files, 1)
		intact, err := os.ReadFile(files[0])
		require.NoError(w, err)

		report := w.dryRun(c)
		require.EqualValues(w, 4, report.Logs[0].Tail)
		require.Empty(w, report.Lost)
		require.Empty(w, report.JournalsMissing)
		after, err := os.ReadFile(files[0])
		require.NoError(w, err)
		require.Equal(w, intact, after, "the journal is not fenced")

		require.NoError(w, os.WriteFile(files[0], intact[:len(intact)/2], 0o600))
		report = w.dryRun(c)
		require.Len(w, report.JournalsMissing, 1)
		require.Contains(w, report.JournalsMissing[0], "it was cut")
		require.NotEmpty(w, report.Lost)
		require.NotZero(w, report.JournalsLostSince)

		c.AcceptJournalLoss = true
		_, done, err := w.recover(c)
		require.NoError(w, err)
		require.Equal(w, done.Lost, report.Lost)
		require.Equal(w, done.Logs, report.Logs)
		require.Equal(w, done.JournalsMissing, report.JournalsMissing)
	})
}

func TestDryRunFindsANodeWithoutItsLockFile(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		require.NoError(w, os.Remove(filepath.Join(w.Node(0).Dir, "LOCK")))
		_, err := node.OpenRecovery(w.Context(), node.RecoverConfig{Store: w.bucket(), DataDir: w.Node(0).Dir, DryRun: true})
		require.ErrorAs(w, err, new(*cluster.LockedError))
	})
}

func TestRecoveryWithoutMetadataKeepsTheLevelAndTheTrash(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.append(w.create("a", wpd.LogConfig{}))
		w.loseAll()
		report := w.recoverWhole(node.RecoverConfig{})
		require.Equal(w, "none", report.Base)
		require.Equal(w, fsm.FeatureLevel, report.FeatureLevel)
		require.True(w, report.TrashWindowReset)
		window, err := w.Node(0).Client().TrashWindow(w.Context())
		require.NoError(w, err)
		require.Equal(w, trash.DefaultWindow, window)
	})
}
