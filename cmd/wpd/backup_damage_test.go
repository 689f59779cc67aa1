package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
)

// The last run loses its checkpoint, and then its record.
func TestDamagedBackupRunIsDataLoss(t *testing.T) {
	clitest.OnTopic(t, "1", func(t *testing.T, w clitest.TopicWorld) {
		dir := filepath.Join(t.TempDir(), "copy")
		inCopy := w.At("--bucket", connect.FileURL(dir))
		elsewhere := w.At("--bucket", t.TempDir(), "--data-dir", filepath.Join(t.TempDir(), "node"))
		w.AppendNumbers("orders", 1, 5)
		at := clitest.ObjectOf[node.BackupReport](w.World, "backup", "--to", dir, "--keep", "30d").Time.Format(backup.TimeLayout)
		w.AppendNumbers("later", 1, 5)
		w.OK("backup", "--to", dir)
		last := func(below string) string {
			files, err := filepath.Glob(filepath.Join(dir, below, "0*"))
			require.NoError(t, err)
			return files[len(files)-1]
		}
		requireRefused := func(says string) {
			for _, said := range []string{
				w.Fails(exit.DataLoss, "restore", "orders", "--from", dir, "--as", "again"),
				elsewhere.Fails(exit.DataLoss, "cluster", "recover", "--from", dir, "--yes"),
			} {
				require.Equal(t, 1, strings.Count(said, says), said)
				require.Contains(t, said, "--at")
				require.NotContains(t, said, "same command")
			}
		}

		require.NoError(t, os.Remove(last("checkpoint-parts")))
		requireRefused("read checkpoint-parts/")

		record := last("backup/records")
		text, err := os.ReadFile(record)
		require.NoError(t, err)
		require.NoError(t, os.Remove(record)) // it may be read-only
		require.NoError(t, os.WriteFile(record, bytes.Replace(text, []byte(`"oldest":1`), []byte(`"oldest":5`), 1), 0o600))
		requireRefused(at)
		inCopy.Fails(exit.DataLoss, "verify")
		code, shown, _ := inCopy.Run("backup", "list")
		require.Equal(t, exit.DataLoss, code)
		require.Contains(t, shown, at)
		w.OK("restore", "orders", "--from", dir, "--as", "again", "--at", at)
		w.RequireNumbers("again", 5)

		code, shown, _ = w.Run("backup", "--to", dir)
		require.Equal(t, exit.DataLoss, code)
		require.Contains(t, shown, "has 2 runs; has lost 1 run")
		require.Contains(t, w.OK("backup", "--to", dir), "has 3 runs")
		inCopy.OK("verify")
	})
}
