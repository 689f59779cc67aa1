package main

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/restore"
)

// TestRestoreCommand restores a log of an embedded node into a server of another cluster, and into the node itself.
func TestRestoreCommand(t *testing.T) {
	t.Parallel()
	copied := filepath.Join(t.TempDir(), "copy")
	original, w := clitest.EmbeddedWorld(t, t.TempDir()), clitest.ServerWorld(t)
	original.OK("log", "create", "orders", "--retention-age", "1h")
	original.AppendNumbers("orders", 1, 5)
	original.OK("cursor", "set", "orders", "billing", "3")
	original.OK("backup", "--to", copied)

	require.Contains(t, w.Fails(exit.Usage, "restore", "orders"), "--from is missing")
	require.Contains(t, w.Fails(exit.Usage, "restore", "orders", "--from", original.Bucket), "no copy made by wpd backup")
	require.Contains(t, w.Fails(exit.Usage, "restore", "orders~1", "--from", copied), "one partition")
	require.Contains(t, w.Fails(exit.NotFound, "restore", "order", "--from", copied), "it has orders")
	require.Contains(t, w.Fails(exit.NotFound, "restore", "orders", "--from", copied, "--at", "-1h"), "its only run")
	require.Contains(t, w.Fails(exit.Usage, "restore", "orders", "--from", copied, "--master-key-file", "key"), "no key store")
	_, names, _ := clitest.Run("__complete", "restore", "--from", copied, "or")
	require.Contains(t, names, "orders\n")

	require.Contains(t, w.OK("restore", "orders", "--from", copied, "--dry-run"), "would restore")
	require.Regexp(t, `(?s)orders +1 +5\n.*wpd gc resume --retention`, w.OK("restore", "orders", "--from", copied))
	w.RequireNumbers("orders", 5)
	w.OK("cursor", "set", "orders", "billing", "5")
	code, stdout, _ := w.Run("restore", "orders", "--from", copied, "--cursors")
	require.Equal(t, exit.Unknown, code)
	require.Contains(t, stdout, `cursor "billing" of orders: it exists already`)

	require.Contains(t, original.Fails(exit.Conflict, "restore", "orders", "--from", copied), "--as NEW")
	r := clitest.ObjectOf[restore.Report](original, "restore", "orders", "--from", copied, "--as", "again", "--groups", "--cursors", "-o", "json")
	require.Equal(t, []restore.Range{{Log: "again", First: 1, End: 6}}, r.Logs)
	require.Equal(t, 1, r.Cursors)
	original.RequireNumbers("again", 5)
}
