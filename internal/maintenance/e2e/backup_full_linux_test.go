package e2e

import (
	"net/url"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/node"
)

func TestBackupRefusesAnUnmountedVolume(t *testing.T) {
	disk := diskOf(t, 2<<20) // for its namespace
	if disk == "" {
		return
	}
	volume, point := filepath.Join(disk, "volume"), filepath.Join(t.TempDir(), "mount point")
	require.NoError(t, os.Mkdir(volume, 0o700))
	require.NoError(t, os.Mkdir(point, 0o700))
	w := newBackupWorld(t)
	w.append("a", 1)
	backUp := func(dir string) error {
		_, err := node.Backup(t.Context(), w.proc.Node, node.BackupConfig{To: (&url.URL{Scheme: "file", Path: filepath.Join(point, dir)}).String()})
		return err
	}
	require.NoError(t, backUp("older")) // this copy is under the mount point

	require.NoError(t, syscall.Mount(volume, point, "", syscall.MS_BIND, ""))
	require.NoError(t, backUp("older"))
	require.NoError(t, backUp("copy"))
	require.NoError(t, os.Rename(filepath.Join(point, "copy"), filepath.Join(point, "copy.1")))
	require.NoError(t, backUp("copy"))
	require.NoError(t, os.RemoveAll(filepath.Join(point, "copy")))
	require.NoError(t, backUp("copy"))

	require.NoError(t, syscall.Unmount(point, 0))
	for _, dir := range []string{"copy", "older", "new", "day/wpd"} {
		require.ErrorContains(t, backUp(dir), point+", which is not mounted", dir)
	}
	require.NoDirExists(t, filepath.Join(point, "copy"))
}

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
