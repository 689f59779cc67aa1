//go:build darwin || freebsd || linux

package reserve

import (
	"bytes"
	"compress/flate"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// started returns the reserve of a node that sees so many bytes free.
func started(t *testing.T, dir string, shared bool, free int64) *ballast {
	b := &ballast{dir: dir, shared: shared, log: slog.New(slog.DiscardHandler)}
	require.NoError(t, b.grow(free))
	t.Cleanup(func() { _ = b.close() }) // a crash has closed the file
	return b
}

func crash(t *testing.T, b *ballast) { require.NoError(t, b.file.Close()) }

func requireFiles(t *testing.T, dir string, want int) {
	t.Helper()
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, files, want)
}

func TestFileSystemCanNeitherCompressNorDeduplicateReserves(t *testing.T) {
	const blockBytes = 4096
	dir := t.TempDir()
	blocks := map[string]bool{}
	for range 2 {
		content := make([]byte, bytesMin)
		_, err := started(t, dir, false, lowBytes+1).file.ReadAt(content, 0)
		require.NoError(t, err)
		for block := range slices.Chunk(content, blockBytes) {
			blocks[string(block)] = true
		}

		var packed bytes.Buffer
		w, err := flate.NewWriter(&packed, flate.BestSpeed)
		require.NoError(t, err)
		_, err = w.Write(content)
		require.NoError(t, errors.Join(err, w.Close()))
		require.GreaterOrEqual(t, packed.Len(), len(content))
	}
	require.Equal(t, 2*bytesMin/blockBytes, len(blocks))
}

func TestOnlySharedShortDiskGetsAFile(t *testing.T) {
	dir := t.TempDir()
	started(t, dir, false, lowBytes)
	b := started(t, dir, true, lowBytes+1)
	requireFiles(t, dir, 0)
	require.NoError(t, b.grow(lowBytes))
	requireFiles(t, dir, 1)
	require.Equal(t, b.want, b.size)
}

func TestStartTakesOverOnlyAnUnusedReserve(t *testing.T) {
	dir := t.TempDir()
	started(t, dir, true, lowBytes)
	stopped := started(t, dir, true, lowBytes)
	crash(t, stopped)
	started(t, dir, false, 0)
	next := started(t, dir, true, 0)
	require.Equal(t, stopped.file.Name(), next.file.Name())
	require.Equal(t, stopped.size, next.size)
	requireFiles(t, dir, 2)
}

// stoppedWith leaves reserves of these sizes in a new directory.
func stoppedWith(t *testing.T, sizes ...int) string {
	dir := t.TempDir()
	for i, size := range sizes {
		require.NoError(t, os.WriteFile(filepath.Join(dir, fmt.Sprint(namePrefix, i)), make([]byte, size), 0o600))
	}
	return dir
}

func TestStartTakesOverTheLargestReserve(t *testing.T) {
	dir := stoppedWith(t, 0, 3, 1)
	for _, want := range []int64{3, 1, 0} {
		b := &ballast{dir: dir, shared: true}
		b.takeOver(0)
		require.True(t, b.named)
		require.Equal(t, want, b.size)
		defer b.file.Close()
	}
}

func TestRemovedReserveIsNotTaken(t *testing.T) {
	file, err := os.CreateTemp(t.TempDir(), namePrefix)
	require.NoError(t, err)
	defer file.Close()
	require.NoError(t, os.Remove(file.Name()))
	locked, err := lock(file)
	require.NoError(t, err)
	require.False(t, locked)
}

func TestBucketOpensOnSpaceOfAStoppedNode(t *testing.T) {
	dir := stoppedWith(t, 0, 3*slackBytes)
	open := func() error {
		info, err := os.Stat(filepath.Join(dir, namePrefix+"1"))
		require.NoError(t, err)
		if info.Size() != 2*slackBytes {
			return syscall.ENOSPC
		}
		return nil
	}
	require.ErrorIs(t, MakeRoom("mem://", open), syscall.ENOSPC)
	require.NoError(t, MakeRoom("file://"+dir, open))
	require.NoError(t, MakeRoom("file://"+dir, open), "nothing more is freed")
}

func TestDataDirectoryNeedNotExistYet(t *testing.T) {
	dir := t.TempDir()
	require.True(t, onOneDisk(dir, filepath.Join(dir, "not", "yet")))
	require.False(t, onOneDisk(dir, ""))
}

func TestUnusedReservesAreRemoved(t *testing.T) {
	for name, clean := range map[string]func(t *testing.T, dir string){
		"by a start with plenty of space": func(t *testing.T, dir string) { started(t, dir, false, lowBytes+1) },
		"by a command":                    func(t *testing.T, dir string) { require.NoError(t, RemoveUnused("file://"+dir)) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			running := started(t, dir, true, lowBytes)
			crash(t, started(t, dir, true, lowBytes))
			clean(t, dir)
			requireFiles(t, dir, 1)
			require.FileExists(t, running.file.Name())
		})
	}
}
