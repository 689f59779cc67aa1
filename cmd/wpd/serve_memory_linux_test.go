package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// TestServeIdleMemory measures the program itself, without the tests in it. Some starts get a huge page, which
// adds up to 2 MiB, so the smallest of several counts.
func TestServeIdleMemory(t *testing.T) {
	testenv.FullOnly(t, "measures memory")
	binary := buildOnDisk(t)
	dropFromPageCache(t, binary)
	var sizes []int
	for range 5 {
		s := clitest.ServeBinary(t, binary, nil, onDir(t.TempDir())...).WaitReady()
		require.Equal(t, "ready\n", s.Get("/readyz"))
		sizes = append(sizes, residentKiB(t, s.Cmd.Process.Pid))
	}
	t.Logf("RSS of an idle server: %v KiB", sizes)
	require.Less(t, slices.Min(sizes), 64<<10)
}

// buildOnDisk builds wpd in /var/tmp. TMPDIR may be in memory, where a file cannot leave the page cache.
func buildOnDisk(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/var/tmp", "wpd-built-")
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	binary := filepath.Join(dir, "wpd")
	require.NoError(t, clitest.Build(binary))
	return binary
}

// dropFromPageCache makes the next start read a program from its disk. Linux may cache a file that was just written in
// large pieces, and maps each piece whole. That adds over 10 MiB to the RSS, which the program never touches.
func dropFromPageCache(t *testing.T, path string) {
	t.Helper()
	f, err := os.Open(path)
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	err = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
	require.NoError(t, errors.Join(err, f.Close()))
}

func residentKiB(t *testing.T, pid int) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	require.NoError(t, err)
	m := regexp.MustCompile(`(?m)^VmRSS:\s+(\d+) kB$`).FindSubmatch(status)
	require.NotNil(t, m)
	kib, err := strconv.Atoi(string(m[1]))
	require.NoError(t, err)
	return kib
}
