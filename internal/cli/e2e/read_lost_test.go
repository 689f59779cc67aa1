package e2e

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
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		home := t.TempDir()
		w := base.NewEmbedded(home)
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
	})
}

func TestReadGoesOnAfterAValueWithALostChunk(t *testing.T) {
	clitest.OnFakeTime(t, func(t *testing.T, base *clitest.World) {
		home := t.TempDir()
		w := base.NewEmbedded(home)
		whole := strings.Repeat("whole", 100)
		w.OK("log", "create", "a", "--entry-bytes-max", "263")
		w.OK("append", "a", clitest.InputFile(t, "first\n"))
		w.OK("append", "a", "--format", "value", clitest.InputFile(t, strings.Repeat("x", 600)+"the end"))
		w.OK("append", "a", "--format", "value", clitest.InputFile(t, whole))
		w.OK("append", "a", clitest.InputFile(t, "last\n"))
		objects, err := filepath.Glob(filepath.Join(home, "objects", "chains", "*", "*"))
		require.NoError(t, err)
		for _, path := range objects {
			data, err := os.ReadFile(path)
			require.NoError(t, err)
			if strings.Contains(string(data), "the end") {
				require.NoError(t, os.Remove(path))
			}
		}

		code, stdout, stderr := w.Run("read", "a", "--cursor", "c")
		require.Equal(t, exit.DataLoss, code, stderr)
		require.Equal(t, "first\n", stdout)
		bucket := base.At("--bucket", "file://"+filepath.ToSlash(filepath.Join(home, "objects")))
		for _, read := range []struct {
			from    *clitest.World
			command string
		}{{w, "read a --cursor skips --skip-lost"}, {w, "read a"}, {bucket, "read a"}} {
			code, stdout, stderr := read.from.Run(strings.Fields(read.command)...)
			require.Equal(t, exit.DataLoss, code, stderr)
			require.Equal(t, "first\n"+whole+"\nlast\n", stdout)
			require.Regexp(t, `the large value at LSN \d+ is left out`, stderr)
			require.NotContains(t, stderr, "object :")
		}
		require.Contains(t, w.Fails(exit.DataLoss, "read", "a", "--count"), "the count includes any large value that has lost a part")
		require.Empty(t, w.OK("read", "a", "--cursor", "skips"))
	})
}
