package filebucket

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"
)

const (
	// ownMountsEnv is set in the process that has its own mount namespace.
	ownMountsEnv = "WPD_TEST_OWN_MOUNTS"
	// cannotMount is the exit code of that process if it may not mount.
	cannotMount = 77
)

// runWithOwnMounts runs the present test again, in a process that has its own mount namespace.
func runWithOwnMounts(t *testing.T) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), ownMountsEnv+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNS,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	out, err := cmd.CombinedOutput()
	if exit, ran := errors.AsType[*exec.ExitError](err); err != nil && (!ran || exit.ExitCode() == cannotMount) {
		t.Skipf("this user cannot mount a file system: %v %s", err, out)
	}
	require.NoError(t, err, "%s", out)
}

func TestLazyUnmountAndRemount(t *testing.T) {
	if os.Getenv(ownMountsEnv) == "" {
		runWithOwnMounts(t)
		return
	}
	for _, named := range []bool{false, true} {
		disk, other, point := t.TempDir(), t.TempDir(), t.TempDir()
		mount := func(from string) error { return syscall.Mount(from, point, "", syscall.MS_BIND, "") }
		unmount := func() { require.NoError(t, syscall.Unmount(point, syscall.MNT_DETACH)) }
		if mount(disk) != nil {
			os.Exit(cannotMount)
		}
		b, err := open(point, named)
		require.NoError(t, err)
		require.NoError(t, b.Create(t.Context(), "d/old", nil))
		requireOutages := func() {
			for what, do := range operations(t, b) {
				requireOutage(t, do(), point, what)
			}
			requireEmpty(t, point)
		}

		unmount()
		requireOutages()
		require.NoError(t, mount(disk))
		require.NoError(t, b.Create(t.Context(), "d/remounted", nil))
		require.NoError(t, mount(other))
		requireOutages()
		unmount()
		require.NoError(t, b.Create(t.Context(), "e/uncovered", nil))

		require.Equal(t, []string{"d/old", "d/remounted", "e/uncovered"}, keys(t, b))
		require.FileExists(t, filepath.Join(disk, "e", "uncovered"))
		require.NoError(t, b.Close())
		unmount()
	}
}
