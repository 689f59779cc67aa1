package compat_test

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/dev/compat"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/node"
)

// collectedData is the released data after an upgrade and a whole cycle of garbage collection.
// Its snapshot is still the released one.
func collectedData(t *testing.T) compat.Data {
	t.Helper()
	data := compat.ReleasedData(t)
	n, err := node.Open(t.Context(), node.Config{Bucket: data.Bucket, DataDir: data.DataDir, MinFree: -1})
	require.NoError(t, err)
	defer func() { require.NoError(t, n.Close()) }()
	from, level, err := n.UpgradeCluster(t.Context())
	require.NoError(t, err)
	require.Equal(t, []uint64{fsm.LevelServed, fsm.FeatureLevel}, []uint64{from, level})
	report, err := n.Client().RunGC(t.Context())
	require.NoError(t, err)
	require.NotZero(t, report.DeletedObjects)
	return data
}

// TestCollectedDataRestores restores the released snapshot after its fragments were collected.
func TestCollectedDataRestores(t *testing.T) {
	data := collectedData(t)
	data.DataDir = filepath.Join(t.TempDir(), "restored")
	out := run(t, current(t), nil, "cluster", "snapshot", "restore", data.Snapshot, "--bucket", data.Bucket, "--data-dir", data.DataDir, "--yes")
	require.Contains(t, out, "it replaces the snapshot")
	continueLogs(t, data)
}

// TestReleasedRecoveryRefusesCollectedBucket: it would take the collected ranges for lost.
func TestReleasedRecoveryRefusesCollectedBucket(t *testing.T) {
	testenv.FullOnly(t, "builds the released binary")
	released, data, oldDir := compat.ReleasedBinary(t), collectedData(t), compat.ReleasedData(t).DataDir
	files := func() (all []string) {
		require.NoError(t, fs.WalkDir(os.DirFS(strings.TrimPrefix(data.Bucket, "file://")), ".", func(path string, _ fs.DirEntry, err error) error {
			all = append(all, path)
			return err
		}))
		return all
	}
	before := files()
	for _, args := range [][]string{
		{"cluster", "recover", "--data-dir", filepath.Join(t.TempDir(), "new")},
		{"cluster", "recover", "--data-dir", oldDir},
		{"cluster", "snapshot", "restore", data.Snapshot, "--data-dir", filepath.Join(t.TempDir(), "new")},
	} {
		out, err := command(released, nil, append(args, "--bucket", data.Bucket, "--yes")...).CombinedOutput()
		require.Error(t, err, "%v: %s", args, out)
		require.Contains(t, string(out), "index/0000000000000000/")
		require.Contains(t, string(out), "is newer than this program")
		require.Equal(t, before, files())
	}
	continueLogs(t, data)
}
