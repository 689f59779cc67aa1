package main

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestMain(m *testing.M) { os.Exit(clitest.Main(m, cli.Run)) }

func TestVersion(t *testing.T) {
	t.Parallel()
	_, table, _ := clitest.Run("version")
	require.Regexp(t, `^wpd .* go1\.\S+ \w+/\w+\n$`, table)
	_, js, _ := clitest.Run("version", "-o", "json")
	require.Regexp(t, `^\{"version":".*","go":"go1.*","platform":".*"\}\n$`, js)
}

// An interrupted command cleans up behind itself: its temporary directory, and
// the process that it had started.
func TestInterrupt(t *testing.T) {
	for _, args := range []string{"bench append --duration 1h", "demo"} {
		t.Run(args, func(t *testing.T) {
			dir := t.TempDir()
			cmd := exec.Command(os.Args[0], strings.Fields(args)...)
			cmd.Env = append(os.Environ(), "TMPDIR="+dir)
			var stderr bytes.Buffer
			cmd.Stderr = &stderr
			require.NoError(t, cmd.Start())
			require.Eventually(t, func() bool {
				nodes, _ := filepath.Glob(filepath.Join(dir, "*", "objects", "chains", "*", "*"))
				return len(nodes) > 0
			}, 3*time.Minute, 10*time.Millisecond)
			require.NoError(t, cmd.Process.Signal(os.Interrupt))
			err := cmd.Wait()
			require.Equal(t, exit.Interrupted, cmd.ProcessState.ExitCode(), "%v: %s", err, stderr.String())
			require.Contains(t, stderr.String(), "interrupted")
			left, err := os.ReadDir(dir)
			require.NoError(t, err)
			require.Empty(t, left)
		})
	}
}
