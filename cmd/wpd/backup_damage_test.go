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
)

// The last run loses its checkpoint, and then its record.
func TestDamagedBackupRunIsDataLoss(t *testing.T) {
	clitest.OnTopic(t, "1", func(t *testing.T, w clitest.TopicWorld) {
		dir := filepath.Join(t.TempDir(), "copy")
		inCopy := w.At("--bucket", connect.FileURL(dir))
		elsewhere := w.At("--bucket", t.TempDir(), "--data-dir", filepath.Join(t.TempDir(), "node"))
		w.AppendNumbers("orders", 1, 5)
		at := clitest.ObjectOf[backup.Report](w.World, "backup", "--to", dir, "--keep", "30d").Time.Format(backup.TimeLayout)
		w.AppendNumbers("later", 1, 5)
		w.OK("backup", "--to", dir)
		last := func(below string) string {
			files, err := filepath.Glob(filepath.Join(dir, below, "0*"))
			require.NoError(t, err)
			return files[len(files)-1]
		}
		requireRefused := func(said, says string) {
			require.Equal(t, 1, strings.Count(said, says), said)
			require.Contains(t, said, "--at")
			require.NotContains(t, said, "same command")
		}
		restore := []string{"restore", "orders", "--from", dir, "--as", "again"}

		require.NoError(t, os.Remove(last("checkpoint-parts")))
		requireRefused(w.Fails(exit.DataLoss, restore...), "read checkpoint-parts/")
		require.Contains(t, elsewhere.Said("cluster", "recover", "--from", dir, "--dry-run"), "checkpoint is lost")

		record := last("backup/records")
		text, err := os.ReadFile(record)
		require.NoError(t, err)
		require.NoError(t, os.Remove(record)) // it may be read-only
		require.NoError(t, os.WriteFile(record, bytes.Replace(text, []byte(`"oldest":1`), []byte(`"oldest":5`), 1), 0o600))
		requireRefused(w.Fails(exit.DataLoss, restore...), at)
		requireRefused(elsewhere.Fails(exit.DataLoss, "cluster", "recover", "--from", dir, "--yes"), at)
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

// loseObjectsWith removes the objects of a directory bucket that have a text.
func loseObjectsWith(t *testing.T, bucket, text string) {
	t.Helper()
	dir := strings.TrimPrefix(bucket, "file://")
	lost := 0
	for _, below := range []string{"chains", "packs"} {
		files, err := filepath.Glob(filepath.Join(dir, below, "*", "*"))
		require.NoError(t, err)
		for _, file := range files {
			data, err := os.ReadFile(file)
			require.NoError(t, err)
			if bytes.Contains(data, []byte(text)) {
				require.NoError(t, os.Remove(file))
				lost++
			}
		}
	}
	require.NotZero(t, lost)
}

func TestEveryCommandFindsTheEntriesOfALostPackInTheBackup(t *testing.T) {
	clitest.OnEmbedded(t, func(t *testing.T, w *clitest.World) {
		dir := filepath.Join(t.TempDir(), "copy")
		inCopy := w.At("--bucket", connect.FileURL(dir))
		const entries = "first\nsecond\nthird\nfourth\n"
		w.OK("log", "create", "orders")
		w.OK("append", "orders", clitest.InputFile(t, entries))
		w.OK("backup", "--to", dir)
		w.OK("log", "create", "other")
		w.OK("append", "other", clitest.InputFile(t, "x\n"))
		w.OK("gc", "run", "--yes")
		require.Equal(t, entries, w.OK("read", "orders"))
		loseObjectsWith(t, w.Bucket, "second")
		w.OK("append", "other", clitest.InputFile(t, "newer\n"))
		code, _, _ := w.Run("backup", "--to", dir)
		require.Equal(t, exit.DataLoss, code)

		require.Equal(t, entries, inCopy.OK("read", "orders"))
		w.OK("restore", "orders", "--from", dir, "--as", "again")
		require.Equal(t, entries, w.OK("read", "again"))
		elsewhere := w.At("--bucket", connect.FileURL(t.TempDir()), "--data-dir", filepath.Join(t.TempDir(), "node"))
		elsewhere.OK("cluster", "recover", "--from", dir, "--yes")
		require.Equal(t, entries, elsewhere.OK("read", "orders"))

		require.Contains(t, w.Fails(exit.Usage, "cluster", "recover", "--from", dir, "--at", "-1s", "--yes"), "does not go back in time")
		plan := w.OK("cluster", "recover", "--from", dir, "--dry-run")
		require.Contains(t, plan, "keeps everything that is newer than the backup")
		require.Contains(t, plan, "from the backup: ")
		w.Offline().Fails(exit.DataLoss, "verify")
		require.Contains(t, w.OK("cluster", "recover", "--from", dir, "--yes"), "back from the backup")
		require.Equal(t, entries, w.OK("read", "orders"))
		require.Equal(t, entries, w.OK("read", "again"))
		w.Offline().OK("verify")
		w.OK("backup", "--to", t.TempDir())
	})
}

func TestErrorsNameTheLastIntactRun(t *testing.T) {
	clitest.OnEmbedded(t, func(t *testing.T, w *clitest.World) {
		dir := filepath.Join(t.TempDir(), "copy")
		w.OK("log", "create", "orders")
		w.OK("append", "orders", clitest.InputFile(t, "first\n"))
		at := clitest.ObjectOf[backup.Report](w, "backup", "--to", dir).Time.Format(backup.TimeLayout)
		w.OK("append", "orders", clitest.InputFile(t, "second\n"))
		loseObjectsWith(t, w.Bucket, "second")
		for range 3 {
			code, _, said := w.Run("backup", "--to", dir)
			require.Equal(t, exit.DataLoss, code, said)
		}
		elsewhere := w.At("--bucket", connect.FileURL(t.TempDir()), "--data-dir", filepath.Join(t.TempDir(), "node"))
		for world, args := range map[*clitest.World][]string{
			w:                                      {"restore", "orders", "--from", dir, "--as", "again"},
			w.At("--bucket", connect.FileURL(dir)): {"read", "orders"},
			elsewhere:                              {"cluster", "recover", "--from", dir, "--yes"},
		} {
			code, _, said := world.Run(args...)
			require.Equal(t, exit.DataLoss, code, said)
			require.Contains(t, said, "--at "+at)
		}
		w.OK("restore", "orders", "--from", dir, "--as", "earlier", "--at", at)
		require.Equal(t, "first\n", w.OK("read", "earlier"))
	})
}
