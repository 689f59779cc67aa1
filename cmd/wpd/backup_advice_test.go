package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/wal/offline"
)

// appendLine appends one entry, in a fragment of its own.
func (w *repairWorld) appendLine(log, line string, flags ...string) {
	w.server.OK(append([]string{"append", log, clitest.InputFile(w.T, line+"\n")}, flags...)...)
}

// loseHolders removes the fragments and packs of the cluster's bucket that have a text.
func (w *repairWorld) loseHolders(text string) {
	paths, err := filepath.Glob(filepath.Join(w.root, "*", "*", "*"))
	require.NoError(w, err)
	lost := 0
	for _, path := range paths {
		data, err := os.ReadFile(path)
		require.NoError(w, err)
		if strings.Contains(string(data), text) {
			require.NoError(w, os.Remove(path))
			lost++
		}
	}
	require.NotZero(w, lost)
}

func TestLossIsNotAcceptedWhileABackupCanRepairIt(t *testing.T) {
	inRepairWorld(t, func(w *repairWorld) {
		w.appendLine("orders", "the lost one")
		w.appendLine("orders", "the last one")
		w.server.OK("backup", "--to", w.copy)
		w.loseHolders("the lost one")
		require.Contains(w, w.server.Fails(exit.Conflict, "cluster", "accept-loss", "1", "--yes"), "wpd verify")
		require.Equal(w, offline.RepairCopy, w.damaged(w.server).Next.Repair)

		require.NoError(w, os.Rename(w.copy, w.copy+" unmounted"))
		require.Regexp(w, `(?s)wpd verify.*file://\S+, \d+ seconds? old: not searched`, w.server.Said("cluster", "accept-loss", "1", "--yes"))

		later := w.TempDir()
		w.server.OK("backup", "--to", later)
		said := w.server.Fails(exit.DataLoss, "restore", "orders", "--from", later, "--as", "again")
		require.Contains(w, said, "--skip-lost")
		require.NotContains(w, said, "wpd verify")
	})
}

func TestVerifyNoticesTheOtherDiskUnderABackupsPath(t *testing.T) {
	inRepairWorld(t, func(w *repairWorld) {
		mount := func(away, back string) {
			require.NoError(w, os.Rename(w.copy, w.copy+away))
			require.NoError(w, os.Rename(w.copy+back, w.copy))
			time.Sleep(time.Hour)
		}
		require.NoError(w, os.Mkdir(w.copy+"2", 0o700))
		require.NoError(w, os.Mkdir(w.copy+"none", 0o700))
		w.server.OK("backup", "--to", w.copy)
		mount("1", "2")
		w.appendLine("orders", "the lost one")
		w.appendLine("orders", "the last one")
		w.server.OK("backup", "--to", w.copy)
		w.loseHolders("the lost one")

		mount("2", "none")
		require.Contains(w, w.damaged(w.server).Backups[0].Error, "mounted")
		require.Contains(w, w.server.Said("backup", "--to", w.copy, "--dry-run"), "the cluster was backed up to it")
		if link := w.copy + "link"; os.Symlink(w.copy, link) == nil { // Windows needs a privilege
			require.Contains(w, w.server.Said("backup", "--to", link, "--dry-run"), "the cluster was backed up to it")
		}

		mount("none", "1")
		for range 2 { // a run with damage does not make the older disk the recorded one
			for _, flags := range [][]string{nil, {"--backup", w.copy}} {
				r := w.damaged(w.server, flags...)
				require.Contains(w, r.Backups[0].Error, "older copy")
				require.Equal(w, "verify", r.Next.Args[0])
			}
			w.server.Fails(exit.DataLoss, "backup", "--to", w.copy)
		}
		mount("1", "2")
		require.Equal(w, offline.RepairCopy, w.damaged(w.server).Next.Repair)
	})
}

func TestDamagedCopyLeadsOnWithoutItsCluster(t *testing.T) {
	inRepairWorld(t, func(w *repairWorld) {
		w.server.OK("backup", "--to", w.copy)
		w.lose(w.copy, "checkpoint*/*")
		inCopy := w.server.At("--bucket", w.copy)
		require.Contains(w, w.damaged(inCopy).Next.Text, "wpd cluster recover --from")
		inCopy.Fails(exit.DataLoss, "backup", "list")
		recovered := w.server.At("--bucket", filepath.Join(w.TempDir(), "new"))
		require.Contains(w, recovered.Fails(exit.DataLoss, "cluster", "recover", "--from", w.copy, "--data-dir", w.TempDir(), "--yes"), "checkpoint is lost")
		recovered.RequireNumbers("orders", 5)

		records, err := filepath.Glob(filepath.Join(w.copy, "backup", "records", "*"))
		require.NoError(w, err)
		for _, path := range records {
			require.NoError(w, os.WriteFile(path, []byte("{"), 0o600))
		}
		require.Contains(w, inCopy.Fails(exit.DataLoss, "verify"), "try: wpd backup --to COPY")
	})
}

func TestLostBaseIsNotCalledLostInTheCopy(t *testing.T) {
	inRepairWorld(t, func(w *repairWorld) {
		w.server.OK("log", "delete", "orders", "--yes") // it would share a pack with the base
		w.server.OK("log", "create", "table", "--compact")
		w.appendLine("table", "a=replaced\nb=survivor\na=new", "--key-separator", "=")
		w.server.OK("backup", "--to", w.copy)
		for range 2 {
			w.server.OK("gc", "run", "--keep-trash=false", "--wait", "--yes")
		}
		w.loseHolders("survivor")
		require.Contains(w, w.server.Fails(exit.DataLoss, "backup", "--to", w.copy), "before the log's last cleaning")
	})
}
