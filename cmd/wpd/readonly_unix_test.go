//go:build unix

package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

func TestWriteProtectedBucket(t *testing.T) {
	t.Setenv(clitest.RunEnv, "") // the child process runs this test, not a command
	testenv.RunAsNobody(t, func(t *testing.T) {
		w := clitest.EmbeddedWorld(t, t.TempDir())
		w.AppendNumbers("a", 1, 3)
		objects := strings.TrimPrefix(w.Bucket, "file://")
		chmod := func(mode fs.FileMode) {
			require.NoError(t, filepath.WalkDir(objects, func(path string, _ fs.DirEntry, err error) error {
				if err != nil {
					return err
				}
				return os.Chmod(path, mode)
			}))
		}
		chmod(0o500)
		defer chmod(0o700)
		require.ErrorIs(t, os.WriteFile(filepath.Join(objects, "x"), nil, 0o600), fs.ErrPermission)
		offline := &clitest.World{T: t, Flags: []string{"--bucket", w.Bucket}}
		offline.RequireNumbers("a", 3)
		offline.OK("verify")
		offline.OK("log", "list")
		offline.OK("inspect", "cluster.json")
		offline.OK("cluster", "recover", "--dry-run", "--data-dir", t.TempDir())
	})
}
