package e2e

import (
	"bytes"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestEmptiedBucketGetsANewCopy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 1)
		run := func() (warnings string) {
			time.Sleep(time.Second)
			var said bytes.Buffer
			empty := blobstore.NewAt(blobtest.NewMem(), blobstore.Place{URL: "s3://copy?prefix=nightly/"}, blobstore.Options{})
			_, err := node.Backup(t.Context(), w.proc.Node, node.BackupConfig{ToStore: empty, Logger: slog.New(slog.NewTextHandler(&said, nil))})
			require.NoError(t, err)
			return said.String()
		}
		require.NotContains(t, run(), "new copy")
		require.Contains(t, run(), "new copy")

		// A recovered cluster needs a new copy.
		require.NoError(t, w.proc.Stop())
		recoverOn(t, w.home)
		w.start()
		require.NotContains(t, run(), "new copy")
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
			require.NoError(t, run(url, old, 0))
			require.Contains(t, warnings.String(), "back in time")
			warnings.Reset()
		}
	})
}
