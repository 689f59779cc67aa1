package e2e

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestEmptyTargetThatTheClusterRemembersIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 1)
		dir := filepath.Join(t.TempDir(), "copy")
		url := "file://" + filepath.ToSlash(dir)
		run := func(to string) (*node.BackupReport, error) {
			time.Sleep(time.Second)
			return node.Backup(t.Context(), w.proc.Node, node.BackupConfig{To: to})
		}
		first, err := run(url)
		require.NoError(t, err)
		require.NoError(t, os.RemoveAll(dir))
		_, err = run(url + "/")
		require.ErrorIs(t, err, api.ErrInvalid)
		require.ErrorContains(t, err, "first run wpd backup forget "+url)
		status, err := w.proc.Node.Status(t.Context())
		require.NoError(t, err)
		require.Equal(t, first.Began.UnixMicro(), status.GetLastBackup().GetTimeMicros())

		forget := &adminv1.RecordBackupRequest{ClusterId: first.Cluster, Backup: &adminv1.LastBackup{Target: url}, ForgetTarget: true}
		require.NoError(t, w.proc.Node.RecordBackup(t.Context(), forget))
		_, err = run(url)
		require.NoError(t, err)

		// A recovered cluster needs a new copy.
		require.NoError(t, w.proc.Stop())
		recoverOn(t, w.home)
		w.start()
		require.NoError(t, os.RemoveAll(dir))
		_, err = run(url)
		require.NoError(t, err)
	})
}

func TestTargetThatWentBackInTime(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 1)
		var warnings bytes.Buffer
		run := func(url string, target *blobtest.Mem, behind time.Duration) error {
			time.Sleep(time.Minute)
			c := w.config(w.source, target)
			c.URL = url
			c.Now = func() time.Time { return time.Now().Add(-behind) }
			c.Logger = slog.New(slog.NewTextHandler(&warnings, nil))
			r, err := backup.Run(t.Context(), c)
			if err != nil {
				return err
			}
			last := &adminv1.LastBackup{Target: url, TimeMicros: r.Began.UnixMicro(), Incarnation: r.Incarnation}
			return w.proc.Node.RecordBackup(t.Context(), &adminv1.RecordBackupRequest{ClusterId: r.Cluster, Backup: last})
		}
		for _, url := range []string{"s3://copy", "file:///mnt/copy"} {
			target := blobtest.NewMem()
			require.NoError(t, run(url, target, 0))
			old := target.Clone()
			for _, behind := range []time.Duration{0, time.Hour, time.Hour, 0} {
				require.NoError(t, run(url, target, behind))
			}
			require.NotContains(t, warnings.String(), "back in time")
			if err := run(url, old, 0); url == "s3://copy" {
				require.ErrorIs(t, err, api.ErrInvalid)
				require.ErrorContains(t, err, "wpd backup forget")
			} else { // it may be another machine's
				require.NoError(t, err)
				require.Contains(t, warnings.String(), "back in time")
			}
		}
	})
}
