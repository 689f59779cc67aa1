package readrun

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestCursorStopsAtAMissingObject(t *testing.T) {
	t.Parallel()
	home := t.TempDir()
	w := clitest.EmbeddedWorld(t, home)
	w.OK("append", "a", "--create", clitest.InputFile(t, "first\n"))
	w.OK("append", "a", clitest.InputFile(t, "the missing one\n"))
	w.OK("append", "a", clitest.InputFile(t, "third\n"))
	objects, err := filepath.Glob(filepath.Join(home, "objects", "chains", "*", "*"))
	require.NoError(t, err)
	var object string
	for _, path := range objects {
		data, err := os.ReadFile(path)
		require.NoError(t, err)
		if strings.Contains(string(data), "the missing one") {
			object = path
		}
	}
	aside := filepath.Join(home, "aside")
	require.NoError(t, os.Rename(object, aside))

	readers := [][]string{{"read", "a", "--cursor", "plain"}, {"read", "a", "--cursor", "exec", "--exec", "cat", "--where", "size > 0"}}
	for _, args := range readers {
		code, stdout, stderr := w.Run(append(args, "--follow")...)
		require.Equal(t, exit.DataLoss, code, stderr)
		require.Equal(t, "first\n", stdout)
		require.Contains(t, stderr, "--skip-lost")
	}
	code, stdout, stderr := w.Run("read", "a", "--cursor", "skips", "--skip-lost")
	require.Equal(t, exit.DataLoss, code, stderr)
	require.Equal(t, "first\nthird\n", stdout)

	require.NoError(t, os.Rename(aside, object))
	for _, args := range readers {
		require.Equal(t, "the missing one\nthird\n", w.OK(args...))
	}
	require.Empty(t, w.OK("read", "a", "--cursor", "skips"))
	w.Fails(exit.Usage, "read", "a", "--skip-lost")
}
