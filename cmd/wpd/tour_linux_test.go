package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd/internal/testlevel"
)

// tourEnv makes the test binary run the script that it names, in a network of
// its own.
const tourEnv = "WPD_TEST_TOUR"

// TestTourNode runs the single node of docs/tour.md as it is written.
func TestTourNode(t *testing.T) {
	testlevel.Slow(t)
	t.Parallel()
	out := runTourScript(t, "## Run it",
		"wpd dev", "log create", "wpd append", "wpd tail", "kill -9", "--resume", "wpd read", "wpd verify", "wpd bench")
	require.Contains(t, out, "2,000,000", "what log show says")
	require.Contains(t, out, "whole", "what verify says")
	require.Contains(t, out, "Killed", "the shell saw the node die")
}

// TestTourCluster runs the tour's cluster as it is written.
func TestTourCluster(t *testing.T) {
	testlevel.Slow(t)
	t.Parallel()
	out := runTourScript(t, "## Run several",
		"wpd serve", "wpd cluster nodes", "wpd append", "kill -9", "wpd read", "wpd verify")
	require.Contains(t, out, "leader", "what cluster nodes says")
	require.Contains(t, out, "whole", "what verify says")

	// The append was under way when its writer was killed, and went on: the end of the
	// log is another node's.
	killed := regexp.MustCompile(`Killed +serve (n\d)`).FindStringSubmatch(out)
	require.NotNil(t, killed, "the shell saw the writer die: %s", out)
	writer := regexp.MustCompile(`writer +(n\d), chain epoch (\d+)`).FindStringSubmatch(out)
	require.NotNil(t, writer, "nothing was appended after the kill: %s", out)
	require.NotEqual(t, killed[1], writer[1])
	require.Regexp(t, `(?m)^ +`+writer[2]+` +\d+ +\d{5,7} +2000001$`, out, "the last extent of log show")
}

// TestTourSecured runs the tour's secured cluster as it is written.
func TestTourSecured(t *testing.T) {
	testlevel.Slow(t)
	t.Parallel()
	out := runTourScript(t, "## Run it secured", "wpd cert ca", "--tls-cert", "--gossip-key-file", "wpd token create")
	require.Contains(t, out, "\norder 1\n", "what read prints")
	require.Contains(t, out, "exit code 9")
}

// runTourScript runs the script below a title of docs/tour.md, which must have some words,
// and returns what it said.
func runTourScript(t *testing.T, title string, must ...string) string {
	page, err := os.ReadFile("../../docs/tour.md")
	require.NoError(t, err)
	_, tour, found := strings.Cut(string(page), title+"\n")
	require.True(t, found)
	_, tour, found = strings.Cut(tour, "```sh\n")
	require.True(t, found)
	tour, _, found = strings.Cut(tour, "```")
	require.True(t, found)
	for _, word := range must {
		require.Contains(t, tour, word)
	}

	out, err := runApart(t, tour)
	require.NoError(t, err, "%s", out)
	return out
}

// runApart runs a script for which wpd is the test binary, and returns what it
// said. It has a network and mounts of its own, as ports in it may be fixed, and
// all its processes end with it.
func runApart(t *testing.T, text string) (string, error) {
	dir := t.TempDir()
	binary, err := os.Executable()
	require.NoError(t, err)
	require.NoError(t, os.Mkdir(filepath.Join(dir, "bin"), 0o700))
	require.NoError(t, os.Symlink(binary, filepath.Join(dir, "bin", "wpd")))
	script := filepath.Join(dir, "tour.sh")
	require.NoError(t, os.WriteFile(script, []byte("set -euo pipefail\n"+text), 0o600))

	var out bytes.Buffer
	cmd := exec.Command("/proc/self/exe")
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &out, &out
	cmd.Env = append(os.Environ(), tourEnv+"="+script, "PATH="+filepath.Join(dir, "bin")+":"+os.Getenv("PATH"))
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
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // whoever is left
	return out.String(), err
}

// runTour brings the loopback up and becomes the script.
func runTour(script string) error {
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
	if err := os.Unsetenv(tourEnv); err != nil {
		return err
	}
	return unix.Exec(bash, []string{"bash", script}, os.Environ())
}

func init() {
	if script := os.Getenv(tourEnv); script != "" {
		if err := runTour(script); err != nil {
			os.Stderr.WriteString("tour: " + err.Error() + "\n")
		}
		os.Exit(1)
	}
}
