package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

// TestRecoverBesideOneNode: a single node runs, with a listener or embedded in a program.
func TestRecoverBesideOneNode(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		for listen, says := range map[string]string{"127.0.0.1:0": "n1 at 127.0.0.1:", "": "n1 as process"} {
			w := base.NewEmbedded(t.TempDir())
			w.AppendNumbers("a", 1, 3)
			file := clitest.InputFile(t, w.Metadata())
			config := node.Config{Bucket: w.Bucket, DataDir: w.Flags[3]}
			if listen != "" {
				config.Listener = base.Listen(listen)
			}
			n, err := node.Open(t.Context(), config)
			require.NoError(t, err)
			objects, copied := strings.TrimPrefix(w.Bucket, "file://"), filepath.Join(t.TempDir(), "copy")
			require.NoError(t, os.CopyFS(copied, os.DirFS(objects)))
			run := func(want int, bucket string, args ...string) string {
				t.Helper()
				code, _, stderr := base.Run(append(append([]string{"cluster"}, args...), "--bucket", bucket, "--data-dir", t.TempDir())...)
				require.Equal(t, want, code, stderr)
				return stderr
			}
			require.Contains(t, run(exit.Conflict, w.Bucket, "recover", "--yes"), says)
			require.Contains(t, run(exit.Conflict, w.Bucket, "snapshot", "restore", file, "--yes"), "--force")
			require.Contains(t, run(0, w.Bucket, "recover", "--dry-run"), "warning: nodes of the cluster are running: "+says)
			require.NoDirExists(t, filepath.Join(objects, "incarnations"))
			run(0, connect.FileURL(copied), "recover", "--yes")
			require.NoError(t, n.Err())
			if listen == "" {
				require.NoError(t, n.Close())
				run(0, w.Bucket, "recover", "--yes")
				continue
			}
			run(0, w.Bucket, "recover", "--yes", "--force")
			require.ErrorContains(t, n.Err(), "goes on as incarnation 2")
			require.NoError(t, n.Close())
		}
	})
}

func TestLostDataDirectoryAdvice(t *testing.T) {
	clitest.OnEmbedded(t, func(t *testing.T, w *clitest.World) {
		w.AppendNumbers("a", 1, 3)
		require.NoError(t, os.RemoveAll(w.Flags[3]))
		said := w.Fails(exit.Conflict, "log", "create", "b")
		require.Contains(t, said, "wpd cluster recover --bucket")
		require.NotContains(t, said, "empty bucket")
		w.OK("cluster", "recover", "--yes")
		w.RequireNumbers("a", 3)
	})
}

// A node that refuses the recovery's connection is running all the same.
func TestRecoveryNoticesASecuredNode(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir := t.TempDir()
		base.OK("cert", "ca", "--dir", dir)
		base.OK("cert", "node", "n1", "--dir", dir, "--host", "127.0.0.1")
		w := base.Serve(node.Config{TLS: node.TLSConfig{
			CertFile: filepath.Join(dir, "n1.crt"), KeyFile: filepath.Join(dir, "n1.key"), CAFile: filepath.Join(dir, "ca.crt"), Mode: node.TLSRequire,
		}})
		code, _, said := w.Offline().Run("cluster", "recover", "--data-dir", t.TempDir(), "--yes")
		require.Equal(t, exit.Conflict, code, said)
		require.Contains(t, said, "n1 at "+w.Node.Addr().String())
	})
}
