package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestLogFork(t *testing.T) {
	clitest.Worlds(t, func(t *testing.T, w *clitest.World) {
		w.OK("log", "create", "a", "--retention-age", "1w", "--zone", "z")
		w.OK("append", "a", clitest.InputFile(t, "1\n2\n3\n4\n"))
		w.Fails(exit.NotFound, "log", "fork", "nothing", "b")
		w.Fails(exit.Usage, "log", "fork", "a", "b", "--at", "0")
		w.Fails(exit.Usage, "log", "fork", "a")
		require.Contains(t, w.Fails(exit.NotFound, "log", "fork", "a", "b", "--at", "6"), "leave --at out")
		require.Contains(t, w.OK("log", "fork", "a", "b", "--at", "3", "-o", "json"), `"fork":{"source":"a","source_id":1,"at_lsn":3,`)
		w.OK("log", "fork", "a", "c", "--retention-age", "0")
		w.OK("append", "b", clitest.InputFile(t, "other\n"))
		w.OK("log", "delete", "a", "--yes")
		require.Equal(t, "1\n2\nother\n", w.OK("read", "b"))
		require.Equal(t, "1\n2\n3\n4\n", w.OK("read", "c"))
		require.Regexp(t, `(?s)fork of +a \(id 1\), which is deleted, at LSN 3\n.*retention age +7d`, w.OK("log", "show", "b"))
		require.Regexp(t, `(?s)zone +z\n.*retention age +no limit`, w.OK("log", "show", "c"))
	})
}
