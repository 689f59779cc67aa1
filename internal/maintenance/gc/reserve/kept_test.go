//go:build darwin || freebsd || linux

package reserve

import (
	"log/slog"
	"os"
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
