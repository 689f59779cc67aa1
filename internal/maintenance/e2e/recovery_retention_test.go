package e2e

import (
	"archive/zip"
	"fmt"
	"io/fs"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
)

// startOn recovers a bucket with a new data directory, and starts a node on it.
func (w *world) startOn(bucket *blobstore.Bucket) (*node.Node, *adopt.Report) {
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

// limitedLogs are the logs of an old backup, with three entries each.
var limitedLogs = map[string]wpd.LogConfig{
	"hour": {RetentionAge: time.Hour}, "day": {RetentionAge: 24 * time.Hour}, "size": {RetentionBytes: 1}, "plain": {},
	"table": {Compaction: wpd.Compaction{Enabled: true}},
}

func (w *world) backUpLimitedLogs() *blobtest.Mem {
	for name, config := range limitedLogs {
		writer, err := w.create(name, config).Writer(w.Context())
		require.NoError(w, err)
		for range 3 {
			require.NoError(w, errorOf(writer.AppendAsync(w.Context(), wpd.Keyed([]byte("k"), []byte("v"))).Wait(w.Context())))
		}
		require.NoError(w, writer.Close())
	}
	backup := blobtest.NewMem()
	require.NoError(w, errorOf(w.backUpTo(backup)))
	return backup
}

// recordedBackup returns what backUpLimitedLogs has made at an earlier feature level, and sleeps until that time.
func recordedBackup(level uint64) *blobtest.Mem {
	archive := value(zip.OpenReader("testdata/old_backups/backups.zip"))
	defer archive.Close() //nolint:errcheck // it is only read
	backup := blobtest.NewMem()
	for _, file := range archive.File {
		if key, ok := strings.CutPrefix(file.Name, fmt.Sprintf("level%d/", level)); ok {
			backup.Put(key, value(fs.ReadFile(archive, file.Name)))
		}
	}
	made := value(time.Parse(time.RFC3339, string(value(fs.ReadFile(archive, "time")))))
	time.Sleep(time.Until(made))
	return backup
}

func TestOldBackupKeepsItsEntries(t *testing.T) {
	for _, level := range []uint64{2, 5, fsm.FeatureLevel} {
		t.Run(fmt.Sprint(level), func(t *testing.T) {
			inWorld(t, 1, withoutCycles, func(w *world) {
				whole := map[string]int{"hour": 3, "day": 3, "size": 3, "plain": 3}
				resumed := map[string]int{"day": 3, "size": 1, "plain": 3}
				if level >= 5 {
					whole["table"] = 3
					resumed["table"] = 1
				}
				var mem *blobtest.Mem
				if level == fsm.FeatureLevel {
					mem = w.backUpLimitedLogs()
					w.Kill(0)
				} else {
					w.Kill(0)
					mem = recordedBackup(level)
				}
				backup := blobstore.New(mem, blobstore.Options{})
				time.Sleep(2 * time.Hour)

				first, report := w.startOn(backup)
				require.Equal(w, []string{"hour"}, report.Expired)
				require.Equal(w, max(level, fsm.LevelServed), report.FeatureLevel)
				time.Sleep(70 * time.Second) // the first background cycle
				require.Equal(w, whole, w.leftByGC(first.Client()))
				require.NoError(w, first.Close())

				second, report := w.startOn(backup)
				require.EqualValues(w, len(whole)-1, report.RetentionPaused)
				require.Equal(w, whole, w.leftByGC(second.Client()))
				logs, err := second.Client().ResumeRetention(w.Context())
				require.NoError(w, err)
				require.Equal(w, len(whole)-1, logs)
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
