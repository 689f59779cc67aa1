package localdisk

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// pretendOtherDevice makes d look as if it had been opened before its disk got another device number.
func pretendOtherDevice(t *testing.T, d *Dir) {
	info, err := os.Stat(os.DevNull)
	require.NoError(t, err)
	d.Held().Info = info
	d.Held().place.device++
}

func TestDirectoryReturnsOnAnotherDevice(t *testing.T) {
	path := filepath.Join(t.TempDir(), "dir")
	require.NoError(t, os.Mkdir(path, 0o700))
	d, err := OpenDir(path)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, d.Close()) })
	if !d.origin.same(d.origin) {
		t.Skip("this file system has neither an id nor times of birth")
	}
	old := d.Held()
	pretendOtherDevice(t, d)

	require.NoError(t, os.Rename(path, path+".away"))
	require.NoError(t, os.Mkdir(path, 0o700))
	_, err = d.Handle()
	require.ErrorAs(t, err, new(*GoneError))

	require.NoError(t, os.Remove(path))
	require.NoError(t, os.Rename(path+".away", path))
	h, err := d.Handle()
	require.NoError(t, err)
	require.NoError(t, h.Check())
	_, err = old.Root.Stat(".")
	require.ErrorIs(t, err, os.ErrClosed, "the old mount is released")
}

func TestInodeNumberAloneProvesNothing(t *testing.T) {
	born := unix.StatxTimestamp{Sec: 1}
	require.False(t, origin{inode: 2}.same(origin{inode: 2}))
	require.False(t, origin{1, 2, born}.same(origin{3, 2, born}), "two disks that were formatted together")
	require.False(t, origin{1, 2, born}.same(origin{1, 2, unix.StatxTimestamp{Sec: 2}}), "a reused inode")
}
