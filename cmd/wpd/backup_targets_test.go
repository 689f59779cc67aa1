package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
)

func TestEachBackupTargetHasItsAge(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		type backup struct{ Target string }
		type status struct {
			Last    backup   `json:"last_backup"`
			Targets []backup `json:"backup_targets"`
		}
		w.AppendNumbers("orders", 1, 3)
		dir := t.TempDir()
		dirA, dirB := filepath.Join(dir, "a"), filepath.Join(dir, "b")
		a, b := backup{connect.FileURL(dirA)}, backup{connect.FileURL(dirB)}
		w.OK("backup", "--to", dirA)
		w.OK("backup", "--to", dirB)
		w.OK("backup", "--to", b.Target+"/")
		w.OK("backup", "--to", strings.Replace(b.Target, "file://", "file://localhost", 1))
		require.Equal(t, status{b, []backup{a, b}}, clitest.ObjectOf[status](w, "status"))
		require.Regexp(t, `backup .* ago .*/a\n.* ago .*/b\n`, w.OK("status"))

		require.Empty(t, w.Said("backup", "forget", dirB))
		require.Equal(t, status{a, []backup{a}}, clitest.ObjectOf[status](w, "status"))
		w.Fails(exit.NotFound, "backup", "forget", dirB)
		require.Contains(t, w.Said("backup", "forget", a.Target+"/"), "WpdBackupOld stays silent")
		require.Contains(t, w.OK("status"), "none is recorded")
	})
}
