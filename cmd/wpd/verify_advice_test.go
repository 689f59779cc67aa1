package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestAdviceFromALossToTheRecoveryOfItsBackup(t *testing.T) {
	inRepairWorld(t, func(w *repairWorld) {
		w.server.OK("gc", "run", "--keep-trash")
		w.server.OK("backup", "--to", w.copy)
		w.lose(w.root, firstPacks)
		require.NoError(w, os.RemoveAll(w.copy))
		require.Contains(w, w.server.Fails(exit.DataLoss, "verify"), "wpd backup forget")

		w.server.OK("backup", "forget", w.copy)
		time.Sleep(5 * time.Second) // that reaches the bucket
		said := w.bucket.Fails(exit.DataLoss, "verify")
		require.Contains(w, said, "wpd cluster accept-loss 1, with a running node's --addr")
		require.NotContains(w, said, "the same --bucket")

		w.server.OK("cluster", "accept-loss", "1", "--yes")
		w.server.OK("backup", "--to", w.copy)
		recovered := w.server.At("--bucket", filepath.Join(w.TempDir(), "new"))
		require.Contains(w, recovered.Said("cluster", "recover", "--from", w.copy, "--data-dir", w.TempDir(), "--yes"), "give wpd backup a new target")
	})
}

func TestCursorsAndGroupsAtALossLeadToVerify(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		w := &repairWorld{T: t, root: t.TempDir()}
		config := node.Config{Bucket: connect.FileURL(w.root), DataDir: t.TempDir()}
		w.server = base.Serve(config)
		w.server.AppendNumbers("orders", 1, 5)
		w.server.OK("cursor", "set", "orders", "the-cursor", "2")
		w.server.OK("group", "reset", "the-group", "--topic", "orders", "--to", "earliest")
		require.NoError(t, w.server.Node.Close())
		w.loseHolders("the-cursor")
		w.loseHolders("the-group")
		w.server = base.Serve(config)

		began := time.Now()
		require.Contains(t, w.server.Fails(exit.Unavailable, "cursor", "list", "orders"), "try: wpd verify")
		require.Contains(t, w.server.Fails(exit.Unavailable, "group", "show", "the-group"), "try: wpd verify")
		_, _, said := w.server.Run("cursor", "list")
		require.Contains(t, said, "try: wpd verify")
		require.Less(t, time.Since(began), 30*time.Second)
	})
}
