package main

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
)

// TestBackup backs a server up twice, is refused bad targets, and opens the copy in every way.
func TestBackup(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		dir, restored := t.TempDir(), t.TempDir()
		objects := filepath.Join(dir, "objects")
		w := base.Serve(node.Config{Bucket: connect.FileURL(objects), DataDir: filepath.Join(dir, "node")})
		after := base.NewEmbedded(restored)

		w.AppendNumbers("orders", 1, 5)
		require.Regexp(t, `orders +1 +5\n`, w.OK("backup", "--to", after.Bucket, "--keep", "off"))
		w.AppendNumbers("orders", 6, 10)
		var r backup.Report
		require.NoError(t, json.Unmarshal([]byte(w.OK("backup", "--to", after.Bucket, "-o", "json")), &r))
		require.Equal(t, []backup.Range{{Log: "orders", First: 1, End: 16}}, r.Logs)
		w.AppendNumbers("orders", 16, 1)

		link := filepath.Join(t.TempDir(), "link")
		require.NoError(t, os.Symlink(objects, link))
		for _, to := range []string{
			connect.FileURL(objects) + "/", connect.FileURL(objects) + "?prefix=copy/", connect.FileURL(filepath.Join(link, "copy")), connect.FileURL(dir),
		} {
			require.Contains(t, w.Fails(exit.Usage, "backup", "--to", to), "the cluster's own bucket", to)
		}
		require.NoDirExists(t, filepath.Join(objects, "copy"))
		require.Contains(t, w.Fails(exit.Usage, "backup"), "--to is missing")
		require.Contains(t, w.Fails(exit.Usage, "backup", "--to", "mem://"), "gone at once")
		require.Contains(t, w.Fails(exit.Usage, "backup", "--to", "s4://copy"), "s4")
		require.Contains(t, w.Fails(exit.Usage, "backup", "--to", clitest.InputFile(t, "")), "is a file")
		require.Contains(t, w.Fails(exit.Usage, "backup", "--to", filepath.Join(objects, "copy")), "the cluster's own bucket")
		plain := filepath.Join(t.TempDir(), "100% #1")
		require.Contains(t, w.OK("backup", "--to", plain, "--from", objects), connect.FileURL(plain))
		require.FileExists(t, filepath.Join(plain, "cluster.json"))
		require.Contains(t, w.Fails(exit.Unavailable, "backup", "--to", after.Bucket, "--from", connect.FileURL(filepath.Join(dir, "none"))), "--from URL")

		fragments, err := filepath.Glob(filepath.Join(objects, "chains", "*", "*"))
		require.NoError(t, err)
		require.NoError(t, os.Truncate(fragments[1], 10))
		code, stdout, _ := w.Run("backup", "--to", connect.FileURL(t.TempDir()))
		require.Equal(t, exit.DataLoss, code)
		require.Regexp(t, `damaged chains/\w+/`+filepath.Base(fragments[1]), stdout)
		require.NoError(t, w.Node.Close())

		offline := after.Offline()
		require.Contains(t, offline.OK("verify"), "whole")
		offline.RequireNumbers("orders", 15)
		require.Contains(t, after.Fails(exit.Conflict, "log", "list"), "backup copy")
		after.OK("cluster", "recover", "--yes")
		after.RequireNumbers("orders", 15)
		require.Regexp(t, `orders +1 +15\n`, after.OK("backup", "--to", connect.FileURL(t.TempDir())))
	})
}
