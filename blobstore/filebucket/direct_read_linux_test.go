package filebucket

import (
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"unsafe"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd/blobstore/storecall"
)

func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	return data
}

func TestDirectReaderReturnsExactlyItsRange(t *testing.T) {
	const size = 2*stageBytes + directUnit + 100
	content := randomBytes(size)
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, content, 0o600))
	f, err := os.Open(path)
	require.NoError(t, err)
	defer f.Close()
	direct := setDirect(int(f.Fd()), true) == nil // the ranges are the same on a file system without it
	read := func(from, to int64) ([]byte, error) {
		return io.ReadAll(&directReader{fd: int(f.Fd()), stage: stages.Get().(*stage), offset: from, end: to, direct: direct})
	}

	bounds := []int64{0, 1, directUnit, directUnit + 1, stageBytes - 1, stageBytes, 2*stageBytes + 1, size}
	for i, from := range bounds {
		for _, to := range bounds[i:] {
			got, err := read(from, to)
			require.NoError(t, err)
			require.True(t, string(content[from:to]) == string(got), "bytes %d to %d", from, to)
		}
	}
	_, err = read(0, size+1)
	require.ErrorIs(t, err, errShrunk)
}

func TestReadOnceLeavesThePageCacheAlone(t *testing.T) {
	const size = 4 * stageBytes
	dir := t.TempDir()
	b, err := Open(dir)
	require.NoError(t, err)
	defer b.Close()
	content := randomBytes(size)
	require.NoError(t, b.Create(t.Context(), "object", [][]byte{content}))
	f, err := os.Open(filepath.Join(dir, "object"))
	require.NoError(t, err)
	defer f.Close()
	mapped, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	require.NoError(t, err)
	defer func() { require.NoError(t, unix.Munmap(mapped)) }()
	lastPageIsCached := func() bool {
		var resident [1]byte
		page := os.Getpagesize()
		_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[size-page])), uintptr(page), uintptr(unsafe.Pointer(&resident)))
		require.Zero(t, errno)
		return resident[0]&1 != 0
	}

	// A disk may be so quick that the page which the read asks for is there at once.
	for range 10 {
		require.NoError(t, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED))
		inMemory := lastPageIsCached()
		got, _, err := b.ReadRange(storecall.WithReadOnce(t.Context()), "object", 0, size)
		require.NoError(t, err)
		require.True(t, string(content) == string(got))
		if inMemory || !lastPageIsCached() {
			return
		}
	}
	_, err = unix.Preadv2(int(f.Fd()), [][]byte{make([]byte, 1)}, 0, unix.RWF_NOWAIT)
	unsupported := errors.Is(err, unix.EOPNOTSUPP) || setDirect(int(f.Fd()), true) != nil
	require.True(t, unsupported, "the read has filled the page cache")
}
