package main

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/node"
)

func TestADryRunNeedsThePermissionsOfTheRealOne(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		root, dir := clitest.InputFile(t, "0123456789abcdef"), t.TempDir()
		n := base.Serve(node.Config{
			Bucket: connect.FileURL(filepath.Join(dir, "objects")), DataDir: filepath.Join(dir, "node"),
			Auth: node.AuthConfig{RootTokenFile: root},
		}).Node
		with := func(file string) *clitest.World {
			return base.At("--addr", n.Addr().String(), "--token-file", file)
		}
		admin, backup := with(root), filepath.Join(dir, "backup")
		token := func(name string, grants ...string) *clitest.World {
			args := []string{"token", "create", name}
			for _, g := range grants {
				args = append(args, "--allow", g)
			}
			return with(clitest.InputFile(t, admin.OK(args...)))
		}
		admin.OK("append", "a", clitest.InputFile(t, "one\n"), "--create")
		admin.OK("group", "reset", "billing", "--topic", "a", "--to", "latest")
		admin.OK("backup", "--to", backup)

		reader := token("reader", "read:*")
		restore := []string{"restore", "a", "--from", backup, "--as", "b", "--groups", "--dry-run"}
		for _, args := range [][]string{
			{"trash", "window", "off", "--dry-run"},
			{"backup", "--to", backup, "--dry-run"},
			{"gc", "run", "--dry-run"},
			{"log", "delete", "a", "--dry-run"},
			{"group", "reset", "billing", "--to", "earliest", "--dry-run"},
			restore,
		} {
			require.Contains(t, reader.Fails(exit.NotAllowed, args...), "lacks the permission")
			admin.OK(args...)
		}
		monitor := token("monitor", "create,append,read,describe:*")
		for _, args := range [][]string{restore, {"restore", "a", "--from", backup, "--as", "c", "--groups"}} {
			code, stdout, stderr := monitor.Run(args...)
			require.Equal(t, exit.Unknown, code, "%v: %s", args, stderr)
			require.Regexp(t, `left out .*lacks the permission group`, stdout)
		}
		require.NotContains(t, token("owner", "create,append,read:b", "group:bill*").OK(restore...), "left out")
	})
}
