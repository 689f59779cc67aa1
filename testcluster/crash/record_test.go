package crash_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/crash"
)

// dirEnv names the directory of the recorded process.
const dirEnv = "WPD_CRASH_DIR"

// scribble does some things to a directory, and says a word in the midst of them.
func scribble(t *testing.T, dir string) {
	in := func(name string) string { return filepath.Join(dir, name) }
	f, err := os.Create(in("new"))
	require.NoError(t, err)
	_, err = f.WriteString("synced")
	require.NoError(t, errors.Join(err, f.Sync()))
	d, err := os.Open(dir)
	require.NoError(t, errors.Join(err, d.Sync(), d.Close()))
	_, err = f.WriteString(" more")
	require.NoError(t, errors.Join(err, f.Close()))
	_, err = os.NewFile(3, "words").WriteString("said")
	require.NoError(t, errors.Join(err, os.Rename(in("old"), in("older"))))
	require.NoError(t, os.Mkdir(in("sub"), 0o700))
	require.NoError(t, os.WriteFile(in("sub/file"), []byte("lost"), 0o600))
}

// TestRecord records a process, and looks at what a power loss leaves of its work.
func TestRecord(t *testing.T) {
	if dir := os.Getenv(dirEnv); dir != "" {
		scribble(t, dir)
		return
	}
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "old"), []byte("old"), 0o600))
	null, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	require.NoError(t, err)
	defer null.Close() //nolint:errcheck // it leads nowhere
	cmd := exec.Command(os.Args[0], "-test.run=^TestRecord$")
	cmd.Env, cmd.ExtraFiles = append(os.Environ(), dirEnv+"="+dir), []*os.File{null}
	r, err := crash.Record(cmd, dir, 0)
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip(err)
	}
	require.NoError(t, err)
	d, said := r.Before(len(r.Ops))
	require.Equal(t, "said", string(said))
	require.Equal(t, crash.Tree{"./": nil, "./new": []byte("synced"), "./old": []byte("old")}, d.Left(crash.Nothing))
	all := crash.Tree{
		"./": nil, "./new": []byte("synced more"), "./older": []byte("old"), "./sub/": nil, "./sub/file": []byte("lost"),
	}
	require.Equal(t, all, d.Left(crash.Everything))

	path := filepath.Join(t.TempDir(), "recording")
	require.NoError(t, r.Save(path))
	again, err := crash.Load(path)
	require.NoError(t, err)
	d, _ = again.Before(len(again.Ops))
	require.Equal(t, all, d.Left(crash.Everything))
}
