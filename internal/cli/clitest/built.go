package clitest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

// builtEnv names a wpd binary that is built already.
const builtEnv = "WPD_TEST_BINARY"

// builtDir holds the binary that this process built. Main removes it.
var builtDir string

// Built returns the path of wpd as "make build" makes it. The first call builds it, unless
// WPD_TEST_BINARY names one. Child processes of the test get the same binary.
func Built(t testing.TB) string {
	t.Helper()
	binary, err := BuildOnce()
	require.NoError(t, err)
	return binary
}

// BuildOnce is Built for code that has no test at hand.
var BuildOnce = sync.OnceValues(func() (binary string, err error) {
	if binary = os.Getenv(builtEnv); binary != "" {
		return binary, nil
	}
	if builtDir, err = os.MkdirTemp("", "wpd-built-"); err != nil {
		return "", err
	}
	binary = filepath.Join(builtDir, "wpd")
	if err := Build(binary); err != nil {
		return "", err
	}
	return binary, os.Setenv(builtEnv, binary)
})

// Build writes a static wpd to the path binary. The flags go to "go build".
func Build(binary string, flags ...string) error {
	args := slices.Concat(
		[]string{"build", "-trimpath", "-buildvcs=false", "-o", binary},
		flags,
		[]string{"github.com/wpd-io/wpd/cmd/wpd"},
	)
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("go build: %w: %s", err, out)
	}
	return nil
}
