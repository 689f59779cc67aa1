package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

// This needs real time: on fake time, a save ends within any timeout.
func TestSnapshotSaveReplaces(t *testing.T) {
	t.Parallel()
	w := clitest.ServerWorld(t)
	dir := t.TempDir()
	file, link := filepath.Join(dir, "daily"), filepath.Join(dir, "link")
	content := func(path string) string {
		b, err := os.ReadFile(path)
		require.NoError(t, err)
		return string(b)
	}
	w.OK("cluster", "snapshot", "save", file)
	require.NoError(t, os.Chmod(file, 0o640))
	require.NoError(t, os.Symlink("daily", link))
	w.OK("log", "create", "second-day")
	w.OK("cluster", "snapshot", "save", link)
	saved := content(file)
	require.Contains(t, saved, "second-day")
	info, err := os.Stat(file)
	require.NoError(t, err)
	require.EqualValues(t, 0o640, info.Mode())

	require.Contains(t, w.NewServer().Fails(exit.Conflict, "cluster", "snapshot", "save", file), "another cluster")
	w.Fails(exit.Unavailable, "cluster", "snapshot", "save", file, "--timeout", "1ns")
	require.Equal(t, saved, content(file))
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, entries, 2, "no temporary file is left")

	other := clitest.InputFile(t, "a thesis")
	require.Contains(t, w.Fails(exit.Conflict, "cluster", "snapshot", "save", other), "exists")
	require.Equal(t, "a thesis", content(other))
}
