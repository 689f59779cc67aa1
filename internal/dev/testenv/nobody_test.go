//go:build unix

package testenv_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// TestRun: file permissions apply to the test, even if root starts it.
func TestRun(t *testing.T) {
	testenv.RunAsNobody(t, func(t *testing.T) {
		require.NotZero(t, os.Geteuid())
		path := filepath.Join(t.TempDir(), "secret")
		require.NoError(t, os.WriteFile(path, nil, 0))
		_, err := os.ReadFile(path)
		require.ErrorIs(t, err, fs.ErrPermission)
	})
}
