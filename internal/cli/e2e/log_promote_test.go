package e2e

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/wal/importing"
)

func TestLogPromote(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		c := w.Client()
		imports := c.Service().Imports()
		_, err := imports.Create(t.Context(), importing.Spec{Name: "t", Source: "a backup", First: []wpd.LSN{7, 1}, Topic: true})
		require.NoError(t, err)

		require.Regexp(t, `importing +from a backup; it may be incomplete`, w.OK("log", "show", "t~0"))
		require.Regexp(t, `importing +from a backup`, w.OK("topic", "show", "t"))
		require.Contains(t, w.OK("log", "list", "-o", "json"), `"importing":true,"import_source":"a backup"`)
		in := clitest.InputFile(t, "x\n")
		code, _, said := w.Run("append", "t~0", in)
		require.NotZero(t, code)
		require.Contains(t, said, "wpd log promote t")

		w.Fails(exit.NotFound, "log", "promote", "other")
		w.OK("log", "promote", "t")
		w.OK("log", "promote", "t~1")
		require.Regexp(t, `imported +from a backup`, w.OK("topic", "show", "t"))
		w.OK("append", "t~0", in)
		require.Contains(t, w.OK("read", "t~0", "-o", "json"), `"lsn":7`)
	})
}
