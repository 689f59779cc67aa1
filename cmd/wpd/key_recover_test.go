package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestRecoveryWithoutMetadataTakesKeys(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "table", "--encrypt", "--compact")
		for range 3 {
			w.server.AppendNumbers("table", 1, 3)
			w.server.OK("gc", "run", "--wait", "--yes")
			require.NoError(t, w.node.Close())
			require.NoError(t, w.start())
		}
		want := w.server.OK("read", "table")
		require.NoError(t, w.node.Close())
		checkpoints, err := filepath.Glob(w.path("objects/checkpoint*"))
		require.NoError(t, err)
		require.NotEmpty(t, checkpoints)
		for _, dir := range checkpoints {
			require.NoError(t, os.RemoveAll(dir))
		}
		w.config.DataDir = w.path("new-node")
		recovery := w.At("--bucket", connect.FileURL(w.path("objects")), "--data-dir", w.config.DataDir, "--yes")
		dryRun := []string{"cluster", "recover", "--dry-run"}

		// The log has lost its name, which is a conflict.
		findings := func(at *clitest.World, args ...string) string {
			code, stdout, stderr := at.Run(args...)
			require.Equal(t, exit.DataLoss, code, stderr)
			require.Contains(t, stderr, "not every log comes back as it was")
			return stdout
		}
		require.Contains(t, findings(recovery, dryRun...), "need --key-store")
		require.Contains(t, w.with(recovery, "keys", "other.key").Fails(exit.Conflict, "cluster", "recover"), "wrong master key")
		require.NotContains(t, findings(w.with(recovery, "keys", "old.key"), "cluster", "recover"), "may hold the cleaned part")
		require.NoError(t, w.start())
		require.Equal(t, want, w.server.OK("read", "recovered-1"))
	})
}

func TestRecoveryOpensKeyStoreOfEnvironmentOnlyForNeed(t *testing.T) {
	w := newKeyWorld(clitest.OnRealTime(t))
	w.server.OK("log", "create", "orders", "--encrypt")
	w.server.AppendNumbers("orders", 1, 3)
	require.NoError(t, w.node.Close())
	t.Setenv("WPD_KEY_STORE", w.path("missing"))
	w.OK("cluster", "recover", "--bucket", w.config.Bucket, "--data-dir", w.config.DataDir, "--yes")
}
