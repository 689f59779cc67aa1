package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/servecmd"
)

func TestDevDirIsNoURL(t *testing.T) {
	t.Parallel()
	d := clitest.NewDevServer(t)
	d.Kill()
	parent := t.TempDir()
	d.Dir = filepath.Join(parent, "C#", "why? 100% a%20b")
	d.Launch()
	d.OK("append", "a", clitest.InputFile(t, "one\n"), "--create")
	d.Kill()

	objects := filepath.Join(d.Dir, "objects")
	require.FileExists(t, filepath.Join(objects, "cluster.json"))
	entries, err := os.ReadDir(parent)
	require.NoError(t, err)
	require.Len(t, entries, 1)
	offline := &clitest.World{T: t, Flags: []string{"--bucket", connect.FileURL(objects)}}
	require.Equal(t, "one\n", offline.OK("read", "a"))
}

// The first release stored the objects of C#/tour in C.
func TestDevFindsMisplacedObjects(t *testing.T) {
	t.Parallel()
	d := clitest.NewDevServer(t)
	d.OK("append", "a", clitest.InputFile(t, "one\n"), "--create")
	d.Kill()
	require.NoError(t, os.Remove(filepath.Join(d.Dir, "objects", "key-store.json"))) // that release had no key store
	parent := t.TempDir()
	tour := filepath.Join(parent, "C#", "tour")
	require.NoError(t, os.MkdirAll(tour, 0o700))
	require.NoError(t, os.Rename(filepath.Join(d.Dir, "objects"), filepath.Join(parent, "C")))
	require.Equal(t, filepath.Join(tour, "objects"), servecmd.ObjectsDir(tour), "a new directory does not take another's objects")
	require.NoError(t, os.Rename(filepath.Join(d.Dir, "node"), filepath.Join(tour, "node")))
	d.Dir = tour
	d.Launch()
	require.Equal(t, "one\n", d.OK("read", "a"))
}
