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

func TestRootKeepsTheAuthoritysKey(t *testing.T) {
	t.Parallel()
	const user = 65534
	dir := t.TempDir()
	if err := os.Chown(dir, user, user-1); err != nil {
		t.Skipf("it needs root: %v", err)
	}
	w := clitest.OnRealTime(t)
	for _, line := range []string{"cert ca", "cert node n1", "cert client c", "cert gossip"} {
		w.OK(append(strings.Fields(line), "--dir", dir)...)
	}
	for name, owner := range map[string]uint32{"ca.key": 0, "ca.crt": user, "n1.key": user, "c.key": user, "gossip.key": user} {
		var st syscall.Stat_t
		require.NoError(t, syscall.Stat(filepath.Join(dir, name), &st))
		require.Equal(t, owner, st.Uid, name)
	}
}

func TestRootsDoctorLeavesNothingInAGroupsDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.Chown(dir, 0, 65533); err != nil {
		t.Skipf("it needs root: %v", err)
	}
	w := clitest.OnRealTime(t)
	doctor := func(line string) {
		w.OK(strings.Fields("doctor --quick --speed=false --rounds 1 --processes 1 " + strings.ReplaceAll(line, "DIR", dir))...)
	}
	requireEmpty := func(dir string) {
		entries, err := os.ReadDir(dir)
		require.NoError(t, err)
		require.Empty(t, entries)
	}
	require.NoError(t, os.Chmod(dir, 0o770))
	doctor("--bucket DIR/new/b --key-store DIR/keys --journal-buckets DIR/new/j1,DIR/j2")
	requireEmpty(dir)

	require.NoError(t, os.Chmod(dir, 0o770|os.ModeSetgid))
	doctor("--bucket DIR")
	requireEmpty(dir)

	require.NoError(t, os.Chmod(dir, 0o750))
	doctor("--bucket DIR/stays")
	requireEmpty(dir + "/stays/scratch")
}
