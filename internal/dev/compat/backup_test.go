package compat_test

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
)

// TestBackupBeforeTheMigration backs up each release's data with the current command, while a node of 0.8.0
// serves it at its own feature level.
func TestBackupBeforeTheMigration(t *testing.T) {
	testenv.FullOnly(t, "builds a released commit from git history")
	lastWithoutMigration := compat.Releases()[7].Binary(t)
	eachData(t, 1, func(t *testing.T, data compat.Data) {
		if len(data.Peers) > 0 {
			run(t, lastWithoutMigration, nil, append([]string{"cluster", "recover"}, recoverFlags(data, data.DataDir)...)...)
		}
		s := startSingle(t, lastWithoutMigration, false, append(writerArgs("127.0.0.1:0", data), "--data-dir", data.DataDir, "--journal-copies=1"))
		require.Regexp(t, fmt.Sprintf(`"feature_level": ?%d\b`, data.Level), s.wpd(t, "cluster", "status", "-o", "json"))
		target := t.TempDir()
		data.Backup = "file://" + filepath.ToSlash(target)

		if data.Level == 1 { // it has no checkpoints
			said, err := command(current(t), nil, "backup", "--addr", s.grpc, "--to", data.Backup).CombinedOutput()
			require.Error(t, err)
			require.Contains(t, string(said), "needs feature level 2, the cluster is at 1")
			require.Empty(t, glob(t, target, "*/*"))
			return
		}
		s.wpd(t, "backup", "--to", data.Backup)
		s.wpd(t, "backup", "--to", data.Backup) // this run builds on the summary, and adds to the history
		s.stop()
		verify(t, data.Backup)

		data = ofBackup(t, data)
		data.Bucket = "file://" + filepath.ToSlash(t.TempDir())
		run(t, current(t), nil, append([]string{"cluster", "recover", "--from", data.Backup}, recoverFlags(data, data.DataDir)...)...)
		continueLogs(t, data)
	})
}
