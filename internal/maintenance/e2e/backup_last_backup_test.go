package e2e

import (
	"bytes"
	"log/slog"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

func TestClusterKnowsItsLastGoodBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		metrics := prometheus.NewRegistry()
		w.home.Config.Registerer = metrics
		w.restart()
		requireLast := func(micros int64) {
			t.Helper()
			s, err := w.proc.Node.Status(t.Context())
			require.NoError(t, err)
			require.NotNil(t, s.GetLastBackup())
			require.Equal(t, micros, s.GetLastBackup().GetTimeMicros())
			families, err := metrics.Gather()
			require.NoError(t, err)
			gauges := make(map[string]float64)
			for _, f := range families {
				gauges[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
			}
			require.Contains(t, gauges, "wpd_cluster_last_backup_timestamp_seconds")
			require.Equal(t, float64(micros)/1e6, gauges["wpd_cluster_last_backup_timestamp_seconds"])
		}
		var warnings bytes.Buffer
		backUp := func(to *blobtest.Mem) (*backup.Report, error) {
			time.Sleep(time.Second)
			return node.Backup(t.Context(), w.proc.Node, node.BackupConfig{ToStore: open(to), Logger: slog.New(slog.NewTextHandler(&warnings, nil))})
		}
		requireLast(0)

		w.append("a", 3)
		good, err := backUp(w.target)
		require.NoError(t, err)
		require.Empty(t, warnings.String())
		requireLast(good.Began.UnixMicro())
		w.restart()
		requireLast(good.Began.UnixMicro())

		flip(t, w.source, holding(t, w.source, "chains/", "a", 2), entry("a", 2))
		damaged, err := backUp(blobtest.NewMem())
		require.ErrorAs(t, err, new(*backup.DamageError))
		require.NotNil(t, damaged)
		requireLast(good.Began.UnixMicro())

		byHand := &adminv1.RecordBackupRequest{
			ClusterId: "another",
			Backup:    &adminv1.LastBackup{TimeMicros: time.Now().UnixMicro(), Target: "s3://user:secret@copy?key=secret", Incarnation: 1},
		}
		require.ErrorIs(t, w.proc.Node.RecordBackup(t.Context(), byHand), api.ErrInvalid)
		byHand.ClusterId = good.Cluster
		require.NoError(t, w.proc.Node.RecordBackup(t.Context(), byHand))
		s, err := w.proc.Node.Status(t.Context())
		require.NoError(t, err)
		require.Contains(t, s.GetLastBackup().GetTarget(), "s3://copy")
		require.NotContains(t, s.GetLastBackup().GetTarget(), "secret")

		families, err := metrics.Gather()
		require.NoError(t, err)
		targets := make(map[string]float64)
		for _, f := range families {
			if f.GetName() != "wpd_cluster_backup_target_timestamp_seconds" {
				continue
			}
			for _, m := range f.GetMetric() {
				targets[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
			}
		}
		require.Equal(t, map[string]float64{
			"":                            float64(good.Began.UnixMicro()) / 1e6, // a store without a URL
			s.GetLastBackup().GetTarget(): float64(byHand.Backup.TimeMicros) / 1e6,
		}, targets)
	})
}
