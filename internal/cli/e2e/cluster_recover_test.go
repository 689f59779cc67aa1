package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/devcluster"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
)

// killForGood kills nodes of a cluster, and takes their data directories where
// that is said.
func killForGood(t *testing.T, c *devcluster.Cluster, wipe bool, nodes ...int) {
	t.Helper()
	for _, i := range nodes {
		require.NoError(t, c.Nodes[i].Cmd.Process.Kill())
		<-c.Nodes[i].Ended
		if wipe {
			require.NoError(t, os.RemoveAll(filepath.Join(c.Dir, c.Nodes[i].Name)))
		}
	}
}

// recoveryJSON is a part of what a recovery prints for programs.
type recoveryJSON struct {
	*adopt.Report
	Done bool
}

// TestClusterRecover: of three processes two are killed for good. The third goes
// on by its data directory, two new ones join it, and the service is whole. Then
// all are lost, and a saved file brings the metadata back.
func TestClusterRecover(t *testing.T) {
	testenv.FullOnly(t, "kills and restarts a cluster of real processes")
	t.Parallel()
	c, w := clusterWorld(t)
	bucket := connect.FileURL(filepath.Join(c.Dir, "objects"))
	dir := filepath.Join(c.Dir, "n1")
	recovers := func(args ...string) *recoveryJSON {
		t.Helper()
		code, stdout, stderr := clitest.Run(append([]string{"cluster"}, append(args, "--bucket", bucket, "-o", "json")...)...)
		require.Zero(t, code, stderr)
		var r recoveryJSON
		require.NoError(t, json.Unmarshal([]byte(stdout), &r))
		return &r
	}
	refuses := func(code int, args ...string) string {
		t.Helper()
		got, _, stderr := clitest.Run(append([]string{"cluster"}, append(args, "--bucket", bucket)...)...)
		require.Equal(t, code, got, stderr)
		return stderr
	}
	for _, log := range []string{"a", "b"} {
		_, err := c.Client.Create(t.Context(), log, wpd.LogConfig{})
		require.NoError(t, err)
		w.AppendNumbers(log, 1, 100)
	}
	file := filepath.Join(t.TempDir(), "metadata")
	w.OK("cluster", "snapshot", "save", file)
	w.OK("cluster", "move", "a", "n2")
	w.AppendNumbers("a", 101, 100)

	// While one of them is alive, nothing is done.
	killForGood(t, c, false, 0)
	require.Contains(t, refuses(exit.Conflict, "recover", "--data-dir", dir, "--yes"), "n2 at "+c.Nodes[1].GRPC)
	killForGood(t, c, true, 1, 2)
	require.Contains(t, refuses(exit.Usage, "recover", "--data-dir", dir), "--yes")
	would := recovers("recover", "--data-dir", dir, "--dry-run")
	require.False(t, would.Done)
	done := recovers("recover", "--data-dir", dir, "--yes")
	require.True(t, done.Done)
	require.EqualValues(t, 2, done.Incarnation)
	require.Equal(t, 2, done.LogsTotal)
	require.Empty(t, done.Conflicts)
	require.Len(t, done.Removed, 3)
	for i := range c.Nodes {
		require.NoError(t, c.Restart(t.Context(), i))
	}
	_, err := c.Settled(t.Context())
	require.NoError(t, err)
	require.Len(t, nodesOf(w), 3)
	w.RequireNumbers("a", 200)
	w.AppendNumbers("a", 201, 100)
	w.AppendNumbers("new", 1, 50)
	w.RequireNumbers("a", 300)

	killForGood(t, c, true, 0, 1, 2)
	restored := recovers("snapshot", "restore", file, "--data-dir", dir, "--node-id", "n1", "--yes")
	require.EqualValues(t, 3, restored.Incarnation)
	require.NotZero(t, restored.BucketRaftIndex)
	require.Equal(t, 3, restored.LogsTotal)
	for i := range c.Nodes {
		require.NoError(t, c.Restart(t.Context(), i))
	}
	_, err = c.Settled(t.Context())
	require.NoError(t, err)
	w.RequireNumbers("a", 300)
	w.RequireNumbers("b", 100)
	w.RequireNumbers("new", 50)
	w.AppendNumbers("b", 101, 10)
	w.RequireNumbers("b", 110)
	code, _, stderr := clitest.Run("verify", "--bucket", bucket)
	require.Zero(t, code, stderr)
}

// TestRestoreErrors: what is wrong is told with what to do, and nothing is
// begun.
func TestRestoreErrors(t *testing.T) {
	clitest.OnEmbedded(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "a")
		metadata := w.Metadata()
		file, damaged := clitest.InputFile(t, metadata), clitest.InputFile(t, metadata[:len(metadata)-5])
		other := w.NewEmbedded(t.TempDir())
		other.OK("log", "create", "a")
		fresh := filepath.Join(t.TempDir(), "node")
		for _, c := range []struct {
			code int
			says string
			args []string
		}{
			{exit.Usage, "no bucket", []string{"recover", "--data-dir", fresh}},
			{exit.Usage, "no data directory", []string{"recover", "--bucket", w.Bucket}},
			{exit.NotFound, "no such file", []string{"snapshot", "restore", "/does/not/exist", "--bucket", w.Bucket, "--data-dir", fresh}},
			{exit.NotFound, "no such file", []string{"recover", "--bucket", "file:///does/not/exist", "--data-dir", fresh}},
			{exit.DataLoss, "it ends early", []string{"snapshot", "restore", damaged, "--bucket", w.Bucket, "--data-dir", fresh, "--yes"}},
			{exit.Conflict, "belongs to cluster", []string{"snapshot", "restore", file, "--bucket", other.Bucket, "--data-dir", fresh, "--yes"}},
			{exit.Conflict, "belongs to cluster", []string{"recover", "--bucket", other.Bucket, "--data-dir", w.Flags[3], "--yes"}},
			{exit.Conflict, `belongs to node "n1"`, []string{"recover", "--bucket", w.Bucket, "--data-dir", w.Flags[3], "--node-id", "n7", "--yes"}},
			{exit.Unexpected, "not one of wpd's", []string{"recover", "--bucket", w.Bucket, "--data-dir", filepath.Dir(file), "--yes"}},
			{exit.Unexpected, "holds no cluster", []string{"recover", "--bucket", connect.FileURL(t.TempDir()), "--data-dir", fresh, "--yes"}},
		} {
			code, _, stderr := w.At().Run(append([]string{"cluster"}, c.args...)...)
			require.Equal(t, c.code, code, "%v: %s", c.args, stderr)
			require.Contains(t, stderr, c.says, c.args)
		}
		require.NoError(t, os.RemoveAll(filepath.Join(strings.TrimPrefix(w.Bucket, "file://"), "checkpoints")))
		// For people, it says what it found, and what it can't know.
		code, stdout, stderr := w.At().Run("cluster", "recover", "--bucket", w.Bucket, "--data-dir", fresh, "--yes")
		require.Zero(t, code, stderr)
		require.Contains(t, stdout, "no snapshot; rebuilt from the bucket")
		require.NotContains(t, stdout, "wpd cluster upgrade")
		require.Contains(t, stdout, "the trash is empty and has the default window")
		require.Contains(t, stdout, "without any metadata, the recovery cannot know:")
		require.Regexp(t, `incarnation +2, a new one, with node n1 as its only member`, stdout)
		require.Contains(t, stderr, "start node n1 on it")
		require.Contains(t, w.Fails(exit.Conflict, "log", "list"), "goes on as incarnation 2")
	})
}

// TestRestoreOntoIncompleteCopy: the bucket is copied after 5 entries, and the metadata are
// saved after 15. The preview, the restore and verify all exit with the code for data loss.
func TestRestoreOntoIncompleteCopy(t *testing.T) {
	clitest.OnEmbedded(t, func(t *testing.T, w *clitest.World) {
		w.AppendNumbers("a", 1, 5)
		copied := filepath.Join(t.TempDir(), "copy")
		require.NoError(t, os.CopyFS(copied, os.DirFS(strings.TrimPrefix(w.Bucket, "file://"))))
		w.AppendNumbers("a", 6, 10)
		bucket := connect.FileURL(copied)
		restore := []string{"cluster", "snapshot", "restore", clitest.InputFile(t, w.Metadata()), "--bucket", bucket, "--data-dir", filepath.Join(t.TempDir(), "node")}
		const lost = "log a (1), an unknown number of entries from LSN 6 on"
		for _, x := range [][2]string{{"--dry-run", "nothing was changed"}, {"--yes", "the recovery is complete"}} {
			code, stdout, stderr := w.At().Run(append(restore, x[0])...)
			require.Equal(t, exit.DataLoss, code, stderr)
			require.Contains(t, stdout, "lost: "+lost)
			require.Contains(t, stdout, "it continues checkpoints/")
			require.Contains(t, stderr, lost)
			require.Contains(t, stderr, x[1])
		}
		code, stdout, _ := w.At().Run("verify", "--bucket", bucket)
		require.Equal(t, exit.DataLoss, code, stdout)
	})
}
