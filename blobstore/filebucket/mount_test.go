package filebucket

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

// operations returns one call of each kind, on a bucket that has the object d/old.
func operations(t *testing.T, b *Bucket) map[string]func() error {
	read := func(key string) error {
		_, _, err := b.ReadRange(t.Context(), key, 0, 1)
		return err
	}
	list := func(prefix string) error {
		for _, err := range b.List(t.Context(), prefix, "") {
			if err != nil {
				return err
			}
		}
		return nil
	}
	return map[string]func() error{
		"create in an open directory": func() error { return b.Create(t.Context(), "d/new", nil) },
		"create in a new directory":   func() error { return b.Create(t.Context(), "e/f/new", nil) },
		"create what exists":          func() error { return b.Create(t.Context(), "d/old", nil) },
		"read":                        func() error { return read("d/old") },
		"read what is missing":        func() error { return read("d/missing") },
		"list":                        func() error { return list("") },
		"list what is missing":        func() error { return list("missing/") },
		"delete":                      func() error { return b.Delete(t.Context(), "d/old") },
		"delete what is missing":      func() error { return b.Delete(t.Context(), "missing/k") },
	}
}

func openWithObject(t *testing.T, named bool) (b *Bucket, dir string) {
	dir = filepath.Join(t.TempDir(), "bucket")
	b, err := open(dir, named)
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, b.Close()) })
	require.NoError(t, b.Create(t.Context(), "d/old", nil))
	return b, dir
}

func requireOutage(t *testing.T, err error, dir, what string) {
	t.Helper()
	require.ErrorIs(t, err, syscall.ESTALE, what)
	require.ErrorContains(t, err, dir+" was unmounted, moved or replaced", what)
	require.NotErrorIs(t, err, fs.ErrNotExist, what)
	require.NotErrorIs(t, err, fs.ErrExist, what)
}

func requireEmpty(t *testing.T, dir string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Empty(t, entries)
}

func TestOutageWhileTheDirectoryIsAway(t *testing.T) {
	for name, replace := range map[string]func(dir string) error{
		"nothing": func(string) error { return nil },
		"empty":   func(dir string) error { return os.Mkdir(dir, 0o700) },
		"copy":    func(dir string) error { return os.CopyFS(dir, os.DirFS(dir+".away")) },
		"file":    func(dir string) error { return os.WriteFile(dir, nil, 0o600) },
	} {
		for _, named := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/named=%v", name, named), func(t *testing.T) {
				b, dir := openWithObject(t, named)
				readOnly, err := OpenReadOnly(dir)
				require.NoError(t, err)
				defer readOnly.Close()
				require.NoError(t, os.Rename(dir, dir+".away"))
				require.NoError(t, replace(dir))
				for _, bucket := range []*Bucket{b, readOnly} {
					for what, do := range operations(t, bucket) {
						requireOutage(t, do(), dir, what)
					}
				}
				if name == "empty" {
					requireEmpty(t, dir)
				}

				require.NoError(t, os.RemoveAll(dir))
				require.NoError(t, os.Rename(dir+".away", dir))
				require.NoError(t, b.Create(t.Context(), "e/back", nil))
				require.Equal(t, []string{"d/old", "e/back"}, keys(t, readOnly))
			})
		}
	}
}

// The new directory could get the inode number of the old one, if that were not held open.
func TestDirectoryCreatedAgainStaysRefused(t *testing.T) {
	b, dir := openWithObject(t, false)
	require.NoError(t, os.RemoveAll(dir))
	require.NoError(t, os.Mkdir(dir, 0o700))
	for range 3 {
		for what, do := range operations(t, b) {
			requireOutage(t, do(), dir, what)
		}
	}
	requireEmpty(t, dir)
}

// interruptedFS calls before ahead of each call that takes a path.
type interruptedFS struct {
	FS
	before func()
}

func (f interruptedFS) OpenDir(path string) (Dir, error) {
	f.before()
	return f.FS.OpenDir(path)
}

func (f interruptedFS) Mkdir(path string) error {
	f.before()
	return f.FS.Mkdir(path)
}

func (f interruptedFS) Open(path string) (File, error) {
	f.before()
	return f.FS.Open(path)
}

func (f interruptedFS) ReadDir(path string, each func(string, bool) bool) error {
	f.before()
	return f.FS.ReadDir(path, each)
}

// The directory is replaced after an operation's first check, before each of its calls in turn.
func TestDirectoryReplacedDuringAnOperation(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("only Linux makes all calls relative to the directory")
	}
	for what := range operations(t, nil) {
		for step := 1; ; step++ {
			b, dir := openWithObject(t, step%2 == 0)
			b.dirs.forgetAll()
			calls := 0
			b.dirs.fs = interruptedFS{b.dirs.fs, func() {
				if calls++; calls == step {
					require.NoError(t, os.Rename(dir, dir+".away"))
					require.NoError(t, os.Mkdir(dir, 0o700))
				}
			}}
			err := operations(t, b)[what]()
			if calls < step {
				require.Greater(t, step, 1, "%s was never interrupted", what)
				break
			}
			requireOutage(t, err, dir, what)
			requireEmpty(t, dir)
		}
	}
}
