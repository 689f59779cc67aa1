package main

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal"
)

// crashedWithJournals returns a directory as a killed node leaves it: the five entries of log
// "commits" are only in the journals, which are not in the data directory.
func crashedWithJournals(t *testing.T) (image string) {
	dir, image := t.TempDir(), t.TempDir()
	n, err := node.Open(t.Context(), node.Config{
		Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"),
		JournalDir: filepath.Join(dir, "journals"), JournalCopies: 1, Log: wal.Settings{UploadInterval: 10 * time.Minute},
	})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	log, err := n.Client().Create(t.Context(), "commits", wpd.LogConfig{Durability: wpd.DurabilityJournal})
	require.NoError(t, err)
	writer, err := log.Writer(t.Context())
	require.NoError(t, err)
	ack, err := writer.AppendBatch(t.Context(), make([]wpd.Entry, 5))
	require.NoError(t, err)
	require.Equal(t, wpd.DurabilityJournal, ack.Durability)
	require.NoError(t, os.CopyFS(image, os.DirFS(dir)))
	require.NoError(t, writer.Close())
	return image
}

func TestEmbeddedCommandsTakeTheJournalDirectory(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := crashedWithJournals(t)
		w, journals := base.NewEmbedded(dir), filepath.Join(dir, "journals")
		w.OK("gc", "status", "--journal-dir", journals)
		require.Regexp(t, `commits +1 +5\n`, w.OK("backup", "--to", t.TempDir(), "--journal-dir", journals))
		offline := base.At("--bucket", w.Bucket, "--journal-dir", journals)
		require.Contains(t, offline.Fails(exit.Usage, "read", "commits"), "--journal-dir needs")
		server := base.At("--addr", "127.0.0.1:0", "--journal-dir", journals)
		require.Contains(t, server.Fails(exit.Usage, "log", "list"), "--journal-dir needs")
	})
}

func TestRecoveryDryRunFailsWhereTheRealRunWould(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := crashedWithJournals(t)
		w := base.At("--bucket", connect.FileURL(filepath.Join(dir, "objects")), "--dry-run")
		fresh := filepath.Join(dir, "new")
		w.OK("cluster", "recover", "--data-dir", fresh, "--journal-dir", filepath.Join(dir, "journals"))

		code, _, stderr := w.Run("cluster", "recover", "--data-dir", fresh)
		require.Equal(t, exit.DataLoss, code, stderr)
		require.Contains(t, stderr, "add --journal-dir")
		require.Contains(t, w.Fails(exit.NotFound, "cluster", "recover", "--data-dir", fresh, "--stateless"), "leave it out")
		require.NoDirExists(t, fresh)

		require.NoError(t, os.Symlink("gone", fresh))
		code, _, stderr = w.Run("cluster", "recover", "--data-dir", fresh)
		require.NotZero(t, code)
		require.Contains(t, stderr, "is not a directory")

		lock := filepath.Join(dir, "node", "LOCK")
		require.NoError(t, os.Remove(lock))
		require.NoError(t, os.Mkdir(lock, 0o700))
		code, _, stderr = w.Run("cluster", "recover", "--data-dir", filepath.Join(dir, "node"))
		require.NotZero(t, code)
		require.Contains(t, stderr, "can't be locked")
	})
}

func TestBackupAndSnapshotNameIncompleteLogs(t *testing.T) {
	t.Parallel()
	t.Run("backup", func(t *testing.T) {
		clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
			code, stdout, stderr := base.NewEmbedded(crashedWithJournals(t)).Run("backup", "--to", t.TempDir())
			require.Equal(t, exit.Unknown, code, stderr)
			require.Contains(t, stdout, "incomplete log commits")
			require.Contains(t, stderr, "--journal-dir")
		})
	})
	t.Run("snapshot", func(t *testing.T) {
		clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
			dir := crashedWithJournals(t)
			w := base.Serve(node.Config{Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node")})
			file := filepath.Join(t.TempDir(), "metadata")
			code, stdout, stderr := w.Run("cluster", "snapshot", "save", file, "-o", "json")
			require.Equal(t, exit.Unknown, code, stderr)
			require.Regexp(t, `"incomplete": ?\[\s*"commits"\s*\]`, stdout)
			require.FileExists(t, file)
		})
	})
}
