package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/base/release"
)

func read(t *testing.T, file versionFile) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../..", file.path))
	require.NoError(t, err)
	return string(text)
}

func TestCopiesAreCurrent(t *testing.T) {
	for _, file := range files {
		text := read(t, file)
		want, err := file.withVersion(text, release.Number)
		require.NoError(t, err)
		require.Equal(t, want, text, "%s is stale: run go generate ./internal/base/release", file.path)
	}
}

// An example that links the library gets its version in the lock file.
func TestEveryLockFileOfTheLibraryIsListed(t *testing.T) {
	listed := map[string]bool{}
	for _, file := range files {
		listed[file.path] = true
	}
	root := os.DirFS("../../..")
	require.NoError(t, fs.WalkDir(root, ".", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && (entry.Name() == "node_modules" || entry.Name() == ".git"):
			return fs.SkipDir
		case entry.Name() == "package-lock.json":
			require.Equal(t, npmVersion.MatchString(read(t, versionFile{path: path})), listed[path], "is %s in the list of files?", path)
		}
		return nil
	}))
}

// Python accepts fewer suffixes than Helm and npm do.
func TestNumberSuitsEveryPackageFormat(t *testing.T) {
	require.Regexp(t, `^\d+\.\d+\.\d+(-dev|-rc\.\d+)?$`, release.Number)
}

func TestNewNumberChangesOnlyTheCopies(t *testing.T) {
	const next = "99.1.0-dev"
	for _, file := range files {
		text := read(t, file)
		updated, err := file.withVersion(text, next)
		require.NoError(t, err)
		require.Equal(t, file.copies, strings.Count(updated, next), file.path)
		require.Equal(t, text, strings.ReplaceAll(updated, next, release.Number), file.path)
	}
}

func TestMissingCopyIsAnError(t *testing.T) {
	for _, file := range files {
		_, err := file.withVersion("version: 1.2.3\n", release.Number)
		require.ErrorContains(t, err, file.path+" has 0 matches")
	}
}
