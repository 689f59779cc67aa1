package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// TestServeIdleMemory measures the program itself, without the tests in it. Some starts get a huge page, which
// adds up to 2 MiB, so the smallest of several counts. The pages of the program's file do not count: the kernel
// decides how many of them it maps, and can drop them.
func TestServeIdleMemory(t *testing.T) {
	testenv.FullOnly(t, "measures memory")
	binary := clitest.Built(t)
	var sizes []int
	for range 5 {
		s := clitest.ServeBinary(t, binary, nil, onDir(t.TempDir())...).WaitReady()
		require.Equal(t, "ready\n", s.Get("/readyz"))
		sizes = append(sizes, anonymousKiB(t, s.Cmd.Process.Pid))
	}
	t.Logf("anonymous memory of an idle server: %v KiB", sizes)
	require.Less(t, slices.Min(sizes), 16<<10)
}

func anonymousKiB(t *testing.T, pid int) int {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	require.NoError(t, err)
	m := regexp.MustCompile(`(?m)^RssAnon:\s+(\d+) kB$`).FindSubmatch(status)
	require.NotNil(t, m)
	kib, err := strconv.Atoi(string(m[1]))
	require.NoError(t, err)
	return kib
}
