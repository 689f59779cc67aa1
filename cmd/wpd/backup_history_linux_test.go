package main

import (
	"io"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestEndOfBackupHistoryAsksOnTerminal(t *testing.T) {
	w := clitest.NewTopicWorld(t, "1")
	dir := filepath.Join(t.TempDir(), "copy")
	w.OK("backup", "--to", dir, "--keep", "30d")
	for _, c := range []struct {
		typed, keeps string
		code         int
	}{{"\n", "each run for 30 days", exit.Unexpected}, {"delete\n", "only the last run", exit.Done}} {
		x := clitest.StartTerminal(w.World, io.Discard, "backup", "--to", dir, "--keep", "off")
		x.WaitFor("to go ahead: ")
		x.TypeIn(c.typed)
		code, shown := x.End()
		require.Equal(t, c.code, code, shown)
		require.Contains(t, shown, "deletes 1 of its 1 run")
		_, listed, _ := clitest.Run("backup", "list", "--bucket", dir)
		require.Contains(t, listed, c.keeps)
	}
}
