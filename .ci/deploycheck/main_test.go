// Package deploycheck tests the Helm chart and the Compose file without a kubelet or a
// container engine. It decodes what helm and docker-compose render, and starts real processes
// from that in namespaces of its own. Upgrades run against Kubernetes' API server and controllers.
// It is a separate module, so that wpd does not depend on the Kubernetes types. Run it with .ci/deploy.
package deploycheck

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	wpdBinary = flag.String("wpd", "", "absolute path of a static wpd")
	s3Binary  = flag.String("versitygw", "", "absolute path of a static versitygw")
)

const (
	repository = "../.."
	patience   = 2 * time.Minute // for any one condition
)

// TestMain runs the tests again in new network, mount and PID namespaces. Nothing that they
// start can reach another host, and all their mounts and processes end with them.
func TestMain(m *testing.M) {
	flag.Parse()
	if *wpdBinary == "" || *s3Binary == "" {
		fmt.Fprintln(os.Stderr, "-wpd and -versitygw are required: run .ci/deploy")
		os.Exit(2)
	}
	if isolated() {
		os.Exit(m.Run())
	}
	cmd := exec.Command("/proc/self/exe", os.Args[1:]...)
	cmd.Stdout, cmd.Stderr, cmd.Env = os.Stdout, os.Stderr, append(os.Environ(), isolatedEnv+"=1")
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS,
	}
	switch err := cmd.Run(); {
	case errors.Is(err, syscall.EPERM):
		os.Exit(m.Run()) // newNetwork skips the tests that need the namespaces
	case err != nil:
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

const isolatedEnv = "WPD_TEST_ISOLATED"

func isolated() bool { return os.Getenv(isolatedEnv) != "" && os.Getpid() == 1 }

// output runs a command. Its error includes the command's stderr.
func output(cmd *exec.Cmd) (string, error) {
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", strings.Join(cmd.Args, " "), err, &stderr)
	}
	return string(out), err
}

func must(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := output(cmd)
	require.NoError(t, err, out)
	return out
}

// await calls check until it returns nil.
func await(t *testing.T, what string, check func() error) {
	t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		require.False(t, time.Now().After(deadline), "waiting until %s: %v", what, err)
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	b, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(b)
}
