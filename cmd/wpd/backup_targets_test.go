package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/cli/clitest"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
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

func TestDatedTargetsDisplaceOnlyEachOther(t *testing.T) {
	clitest.OnServer(t, func(t *testing.T, w *clitest.World) {
		status, err := w.Node.Status(t.Context())
		require.NoError(t, err)
		record := func(target, mountPoint string) {
			time.Sleep(time.Second)
			b := &adminv1.LastBackup{TimeMicros: time.Now().UnixMicro(), Incarnation: status.GetIncarnation(), Target: target, MountPoint: mountPoint}
			require.NoError(t, w.Node.RecordBackup(t.Context(), &adminv1.RecordBackupRequest{ClusterId: status.GetClusterId(), Backup: b}))
		}
		weekly, daily := t.TempDir(), t.TempDir()
		record(connect.FileURL(filepath.Join(weekly, "wpd")), weekly)
		record("s3://elsewhere/wpd", "")
		for day := range 20 {
			record(connect.FileURL(filepath.Join(daily, fmt.Sprint(day))), daily)
		}
		require.Equal(t, 14, strings.Count(w.OK("backup", "forget", daily), "forgot"))
		w.OK("backup", "forget", "s3://elsewhere/wpd")
		require.Contains(t, w.Said("backup", "forget", weekly), "WpdBackupOld stays silent")
	})
}

func TestScriptMovesOrDeletesItsCopy(t *testing.T) {
	inRepairWorld(t, func(w *repairWorld) {
		nights := 0
		rotate := func() {
			nights++
			require.NoError(w, os.Rename(w.copy, fmt.Sprint(w.copy, ".", nights)))
		}
		backUp := func(warning, history string, flags ...string) {
			w.Helper()
			time.Sleep(time.Second)
			args := append([]string{"backup", "--to", w.copy}, flags...)
			for _, args := range [][]string{append(args, "--dry-run"), args} {
				code, stdout, stderr := w.server.Run(args...)
				require.Equal(w, exit.Done, code, stderr)
				require.Contains(w, stderr, warning)
				require.Contains(w, stdout, history)
			}
			w.server.At("--bucket", w.copy).RequireNumbers("orders", 5)
		}
		w.server.OK("backup", "--to", w.copy, "--keep", "30d")
		rotate()
		backUp("is now "+w.copy+".1", "30 days")
		rotate()
		backUp("is now "+w.copy+".2", "7 days", "--keep", "7d")
		rotate()
		require.NoError(w, os.Mkdir(w.copy, 0o700))
		backUp("is now "+w.copy+".3", "7 days")
		for _, name := range []string{"2027-01-03", "yesterday"} {
			renamed := filepath.Join(filepath.Dir(w.copy), name)
			require.NoError(w, os.Rename(w.copy, renamed))
			backUp("is now "+renamed, "7 days")
		}
		rotate()
		backUp("is now "+w.copy+".4", "only the last run", "--keep", "off")

		// The cluster remembers the period of a copy that is deleted. Neither an older copy nor one of another target passes for it.
		w.server.OK("backup", "--to", w.copy, "--keep", "14d")
		time.Sleep(time.Second)
		w.server.OK("backup", "--to", w.copy+"-weekly", "--keep", "90d")
		require.NoError(w, os.Rename(w.copy+"-weekly", w.copy+"-weekly.1"))
		w.server.OK("backup", "--to", w.copy+"-weekly")
		require.NoError(w, os.Mkdir(w.copy+"-empty", 0o700))
		require.NoError(w, os.RemoveAll(w.copy))
		backUp("takes the earlier one's --keep", "14 days")

		w.server.OK("backup", "--to", w.copy, "--keep", "off")
		require.NoError(w, os.RemoveAll(w.copy))
		backUp("starts a new copy", "7 days")
	})
}
