package e2e

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/node"
)

func TestBackupMakesRoomOnAFullDisk(t *testing.T) {
	const size = 2 << 20
	dir := diskOf(t, size)
	if dir == "" {
		return
	}
	w := newBackupWorld(t)
	c := node.BackupConfig{To: "file://" + filepath.Join(dir, "copy"), Keep: day}
	w.appendLarge("a", 400<<10)
	for range 2 {
		_, err := node.Backup(t.Context(), w.proc.Node, c)
		require.NoError(t, err)
		require.NoError(t, w.log("a").Trim(t.Context(), w.ends["a"]))
		w.append("a", 1)
		w.collect()
	}
	require.ErrorIs(t, os.WriteFile(filepath.Join(dir, "other"), make([]byte, size), 0o600), syscall.ENOSPC)
	_, err := node.Backup(t.Context(), w.proc.Node, c)
	require.ErrorIs(t, err, syscall.ENOSPC)
	require.ErrorContains(t, err, "the copy keeps its last run")

	c.Keep = node.BackupKeepNone
	r, err := node.Backup(t.Context(), w.proc.Node, c)
	require.NoError(t, err)
	require.EqualValues(t, 2, r.ExpiredRuns)
}
