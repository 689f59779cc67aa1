package e2e

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/node"
)

// startOn recovers a bucket with a new data directory, and starts a node on it.
func (w *world) startOn(bucket *blobstore.Bucket) (*node.Node, *cluster.RecoveryReport) {
	dir := w.TempDir()
	r, err := node.OpenRecovery(w.Context(), node.RecoverConfig{Store: bucket, DataDir: dir})
	require.NoError(w, err)
	preview, err := r.Look(w.Context())
	require.NoError(w, err)
	report, err := r.Run(w.Context())
	require.NoError(w, err)
	require.NoError(w, r.Close())
	require.Equal(w, report.Expired, preview.Expired)
	n, err := node.Open(w.Context(), node.Config{Store: bucket, DataDir: dir, NoSync: true})
	require.NoError(w, err)
	w.Cleanup(func() { require.NoError(w, n.Close()) })
	return n, report
}

// leftByGC runs a cycle, and counts each log's entries.
func (w *world) leftByGC(c *wpd.Client) map[string]int {
	require.NoError(w, errorOf(c.RunGC(w.Context())))
	left := map[string]int{}
	for info, err := range c.Logs(w.Context(), "") {
		require.NoError(w, err)
		log, err := c.Log(w.Context(), info.Name)
		require.NoError(w, err)
		for _, err := range log.Read(w.Context(), wpd.Earliest) {
			require.NoError(w, err)
			left[info.Name]++
		}
	}
	return left
}

func TestOldBackupKeepsItsEntries(t *testing.T) {
	for _, level := range []uint64{fsm.LevelCollection, fsm.LevelCleaning, fsm.FeatureLevel} {
		t.Run(fmt.Sprint(level), func(t *testing.T) {
			inWorld(t, 1, atLevel(level), func(w *world) {
				configs := map[string]wpd.LogConfig{
					"hour": {RetentionAge: time.Hour}, "day": {RetentionAge: 24 * time.Hour}, "size": {RetentionBytes: 1}, "plain": {},
				}
				resumed := map[string]int{"day": 3, "size": 1, "plain": 3}
				if level >= fsm.LevelCleaning {
					configs["table"] = wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true}}
					resumed["table"] = 1
				}
				whole := map[string]int{}
				for name, config := range configs {
					writer, err := w.create(name, config).Writer(w.Context())
					require.NoError(w, err)
					for range 3 {
						require.NoError(w, errorOf(writer.AppendAsync(w.Context(), wpd.Keyed([]byte("k"), []byte("v"))).Wait(w.Context())))
						whole[name]++
					}
					require.NoError(w, writer.Close())
				}
				backup := blobstore.New(blobtest.NewMem(), blobstore.Options{})
				require.NoError(w, errorOf(node.Backup(w.Context(), w.Node(0).Node(), node.BackupConfig{ToStore: backup})))
				w.Kill(0)
				time.Sleep(2 * time.Hour)

				first, report := w.startOn(backup)
				require.Equal(w, []string{"hour"}, report.Expired)
				require.Equal(w, level, report.FeatureLevel)
				time.Sleep(70 * time.Second) // the first background cycle
				require.Equal(w, whole, w.leftByGC(first.Client()))
				require.NoError(w, first.Close())

				second, report := w.startOn(backup)
				require.EqualValues(w, len(configs)-1, report.RetentionPaused)
				require.Equal(w, whole, w.leftByGC(second.Client()))
				logs, err := second.Client().ResumeRetention(w.Context())
				require.NoError(w, err)
				require.Equal(w, len(configs)-1, logs)
				require.Equal(w, resumed, w.leftByGC(second.Client()))
			})
		})
	}
}

func TestRecoveryPausesNothingUnlessEntriesHaveExpired(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		log := w.create("a", wpd.LogConfig{RetentionAge: 10 * time.Second})
		w.append(log)
		time.Sleep(20 * time.Second)
		w.gc()
		w.append(log)
		w.Kill(0)
		_, report := w.startOn(w.bucket())
		require.Empty(w, report.Expired)
		require.Zero(w, report.RetentionPaused)
	})
}

func TestRetentionIsPausedOnRequest(t *testing.T) {
	inWorld(t, 1, nil, func(w *world) {
		w.append(w.create("a", wpd.LogConfig{RetentionAge: time.Hour}))
		w.gc()
		w.loseAll()
		_, report, err := w.recover(node.RecoverConfig{PauseRetention: true})
		require.NoError(w, err)
		require.Empty(w, report.Expired)
		time.Sleep(2 * time.Hour)

		w.Start(0)
		client := w.Node(0).Client()
		require.Equal(w, map[string]int{"a": 1}, w.leftByGC(client))
		require.NoError(w, errorOf(client.ResumeRetention(w.Context())))
		require.Empty(w, w.leftByGC(client))
	})
}
