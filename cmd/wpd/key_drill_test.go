package main

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/node"
)

// TestDrillIntoAnotherBucket recovers an older run while the original runs, with the original's key flags.
func TestDrillIntoAnotherBucket(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		require.Regexp(t, `backup +none is recorded`, w.server.OK("status"))
		w.server.OK("log", "create", "orders", "--encrypt")
		w.server.AppendNumbers("orders", 1, 3)
		_, err := node.Backup(t.Context(), w.node, node.BackupConfig{To: connect.FileURL(w.path("backup")), Keep: time.Hour})
		require.NoError(t, err)
		between := time.Now().Format(time.RFC3339Nano)
		w.server.AppendNumbers("orders", 4, 3)
		w.server.OK("backup", "--to", w.path("backup"))
		keys := w.storedKeys()

		drill := &keyWorld{World: w.World, dir: w.dir, config: w.config}
		drill.config.Bucket = connect.FileURL(w.path("drill"))
		drill.config.DataDir = w.path("drill-node")
		recovering := w.At("--data-dir", drill.config.DataDir, "--yes")
		require.Contains(t, recovering.Fails(exit.Usage, "cluster", "recover", "--bucket", connect.FileURL(w.path("backup"))), "--from COPY")
		recovering.Flags = append(recovering.Flags, "--bucket", drill.config.Bucket)
		require.Contains(t, recovering.Fails(exit.Usage, "cluster", "recover", "--from", ""), "--from is empty")
		recovering.Flags = append(recovering.Flags, "--from", w.path("backup"))
		require.Contains(t, recovering.Fails(exit.NotFound, "cluster", "recover", "--at", "-1h"), "wpd backup list")
		recovering.OK("cluster", "recover", "--dry-run")
		require.NoDirExists(t, w.path("drill/backup"))
		var report struct{ Backup recovery.RecoveredBackup }
		require.NoError(t, json.Unmarshal([]byte(recovering.OK("cluster", "recover", "--at", between, "-o", "json")), &report))
		require.NotZero(t, report.Backup.CopiedObjects)

		require.NoError(t, drill.start())
		drill.server.RequireNumbers("orders", 3)
		require.Contains(t, drill.server.Fails(exit.Conflict, "log", "delete", "orders", "--erase", "--yes"), "wpd key adopt")
		require.Equal(t, keys, w.storedKeys())
		w.server.RequireNumbers("orders", 6)
		require.Regexp(t, `backup +.* ago .*/backup\n`, w.server.OK("status"))
	})
}
