package main

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// files describes all files and directories of the world, with the times of their last changes.
func (w *keyWorld) files() map[string]string {
	all := make(map[string]string)
	require.NoError(w.T, filepath.WalkDir(w.dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := os.Stat(path)
		if err == nil {
			all[path] = fmt.Sprint(info.Size(), info.ModTime())
		}
		return err
	}))
	return all
}

func TestDryRunsWriteNothing(t *testing.T) {
	withKeys(t, func(t *testing.T, w *keyWorld) {
		w.server.OK("log", "create", "orders", "--encrypt")
		w.server.OK("log", "create", "fast", "--durability", "journal")
		w.server.AppendNumbers("orders", 1, 3)
		w.server.AppendNumbers("fast", 1, 3)
		w.server.OK("backup", "--to", w.path("backup"))
		dry := w.At("--dry-run", "--bucket", w.config.Bucket)
		require.Contains(t, dry.Fails(exit.Conflict, "cluster", "recover", "--data-dir", w.config.DataDir), w.config.DataDir, "it is in use")
		require.NoError(t, w.node.Close())

		before := w.files()
		require.Contains(t, dry.OK("cluster", "recover", "--data-dir", w.config.DataDir), "orders")
		dry.OK("cluster", "recover", "--data-dir", w.config.DataDir, "--stateless")
		dry.OK("cluster", "recover", "--data-dir", w.path("new"))
		w.OK("cluster", "recover", "--dry-run", "--from", w.path("backup"), "--bucket", connect.FileURL(w.path("drill")), "--data-dir", w.path("new"))
		require.Equal(t, before, w.files())

		dry.Flags = append(dry.Flags, "--data-dir", w.config.DataDir)
		embedded := w.with(dry, "keys", "old.key")
		require.Contains(t, embedded.OK("log", "delete", "orders", "--erase"), "3 entries")
		embedded.OK("restore", "orders", "--from", w.path("backup"), "--as", "copy")
		embedded.OK("trash", "window", "off")
		require.Equal(t, before, w.files())
	})
}
