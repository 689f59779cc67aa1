package clitest

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"
)

// scriptEnv makes the test binary run the script that it names.
const scriptEnv = "WPD_TEST_SCRIPT"

// RunIsolated runs a bash script in which wpd is the test binary, and returns its output. The
// script has its own network and mount namespaces, so it may use fixed ports. All its
// processes end with it.
func RunIsolated(t *testing.T, text string) (string, error) {
	dir := t.TempDir()
	binary, err := os.Executable()
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(filepath.Join(dir, "bin"), 0o700))
	require.NoError(t, os.Symlink(binary, filepath.Join(dir, "bin", "wpd")))
	script := filepath.Join(dir, "script.sh")
	require.NoError(t, os.WriteFile(script, []byte("set -euo pipefail\n"+text), 0o600))

	var out bytes.Buffer
	cmd := exec.Command("/proc/self/exe")
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &out, &out
	cmd.Env = append(os.Environ(), scriptEnv+"="+script, "PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Cloneflags: syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS}
	if os.Geteuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Geteuid(), Size: 1}}
	}
	cmd.WaitDelay = 5 * time.Second // a script that failed leaves nodes behind
	if err := cmd.Start(); err != nil {
		return "", err
	}
	bound := time.AfterFunc(4*time.Minute, func() { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) })
	err = cmd.Wait()
	bound.Stop()
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // processes that the script left behind
	return out.String(), err
}

// execScript brings the loopback up, and replaces this process with a shell that runs the script.
func execScript(script string) error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	request, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	request.SetUint16(unix.IFF_UP)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, request); err != nil {
		return err
	}
	bash, err := exec.LookPath("bash")
	if err != nil {
		return err
	}
	if err := os.Unsetenv(scriptEnv); err != nil {
		return err
	}
	return unix.Exec(bash, []string{"bash", script}, os.Environ())
}

func init() {
	if script := os.Getenv(scriptEnv); script != "" {
		if err := execScript(script); err != nil {
			fmt.Fprintln(os.Stderr, "run the script:", err)
		}
		os.Exit(1)
	}
}
