package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/node"
)

func TestRootLeavesAllFilesToTheDirectorysOwner(t *testing.T) {
	t.Parallel()
	const user, group = 65534, 65533
	dir := t.TempDir()
	if err := os.Chown(dir, user, group); err != nil {
		t.Skipf("it needs root: %v", err)
	}
	check := func(after string) {
		require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
			require.NoError(t, err)
			st := info.Sys().(*syscall.Stat_t)
			require.Equal(t, []uint32{user, group}, []uint32{st.Uid, st.Gid}, "%s after %s", path, after)
			return nil
		}))
	}
	args := func(line string) []string { return strings.Fields(strings.ReplaceAll(line, "DIR", dir)) }
	w := clitest.OnRealTime(t)
	run := func(line string) {
		w.OK(args(line)...)
		check(line)
	}
	input := clitest.InputFile(t, "1\n")

	run("doctor --quick --bucket DIR/new/objects")
	run("key generate DIR/secrets/master.key")
	run("append a --create --bucket DIR/new/objects --data-dir DIR/nodes/1 " + input)
	run("gc run --wait --bucket DIR/new/objects --data-dir DIR/nodes/1")

	server := w.Serve(node.Config{
		Bucket: connect.FileURL(dir + "/new/objects"), DataDir: dir + "/nodes/1",
		CacheDir: dir + "/cache", JournalDir: dir + "/journals", JournalCopies: 1,
	})
	server.OK(args("log create j --durability journal")...)
	server.OK("append", "j", input)
	server.OK("read", "a")
	server.OK(args("backup --to DIR/copy")...)
	server.OK(args("cluster snapshot save DIR/snapshot")...)
	require.NoError(t, server.Node.Close())
	check("a server's run")

	run("cluster recover --yes --from DIR/copy --bucket DIR/recovered --data-dir DIR/nodes/2")
}
