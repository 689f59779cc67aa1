package localdisk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

const user, group = 65534, 65533

func enterUsersDir(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.Chown(".", user, group); err != nil {
		t.Skipf("it needs root: %v", err)
	}
}

func requireOwner(t *testing.T, uid, gid int, paths ...string) {
	t.Helper()
	for _, path := range paths {
		var st unix.Stat_t
		require.NoError(t, unix.Stat(path, &st))
		require.Equal(t, []int{uid, gid}, []int{int(st.Uid), int(st.Gid)}, path)
	}
}

func touch(t *testing.T, path string) {
	f, err := InheritOwnerOfFile(os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o600))
	require.NoError(t, err)
	require.NoError(t, f.Close())
}

func TestNewFilesGetTheDirectorysOwner(t *testing.T) {
	enterUsersDir(t)
	require.NoError(t, MkdirAll("a/b/", 0o700))
	touch(t, "a/b/file")
	touch(t, "file")
	require.NoError(t, os.CopyFS("copy", os.DirFS("a")))
	InheritOwnerAll("copy")
	requireOwner(t, user, group, "a", "a/b", "a/b/file", "file", "copy", "copy/b", "copy/b/file")
}

func TestOtherFilesStayRoots(t *testing.T) {
	enterUsersDir(t)
	require.NoError(t, os.Mkdir("old", 0o700))
	require.NoError(t, MkdirAll("old/new", 0o700))
	require.NoError(t, os.WriteFile("written", []byte("x"), 0o600))
	touch(t, "written")
	for name, link := range map[string]func(string, string) error{"soft": os.Symlink, "hard": os.Link} {
		target := filepath.Join("old", name)
		touch(t, target)
		require.NoError(t, link(target, name))
		touch(t, name)
	}
	require.NoError(t, os.Chmod(".", 0o777|os.ModeSticky))
	touch(t, "shared")
	requireOwner(t, 0, os.Getegid(), "old", "old/new", "written", "old/soft", "old/hard", "shared")
}
