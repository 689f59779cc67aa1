package e2e

import (
	"context"
	"io/fs"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/offline"
)

// history leaves a retired chain, a compacted one, a sealed one that is not compacted, and an
// open one. One log is trimmed, one deleted and one empty.
func (w *backupWorld) history() {
	w.append("deleted", 3)
	w.restart()
	require.NoError(w, w.proc.Client().Delete(w.Context(), "deleted"))
	w.append("a", 12)
	w.append("b", 12)
	require.NoError(w, w.log("a").Trim(w.Context(), 5))
	w.restart()
	r := w.collect()
	require.Positive(w, r.Compactions)
	require.Positive(w, r.RetiredChains)
	w.append("b", 10)
	w.restart()
	w.append("a", 10)
	w.log("empty")
}

func TestBackupRestores(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		require.NoError(t, w.home.Config.Jobs.Hold(t.Context()))
		w.history()
		r, err := node.Backup(t.Context(), w.proc.Node, node.BackupConfig{ToStore: open(w.target), Keep: node.BackupKeepNone})
		require.NoError(t, err)
		require.Equal(t, []backup.Range{{Log: "a", First: 5, End: 23}, {Log: "b", First: 1, End: 23}, {Log: "empty", First: 1, End: 1}}, r.Logs)
		requireRestores(t, w.target, r.Logs)

		w.appendTail("a", 3)
		before := w.source.Keys("")
		r = w.backUp()
		require.Equal(t, before, w.source.Keys(""))
		requireRestores(t, w.target, r.Logs)
	})
}

// A later run copies only what is new or missing, and trimmed entries leave the copy.
func TestBackupIsIncrementalAndBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		require.NoError(t, w.home.Config.Jobs.Hold(t.Context()))
		w.history()
		w.backUp()
		require.Zero(t, w.backUp().CopiedObjects)

		had := len(w.source.Keys(""))
		w.append("a", 3)
		copied := w.backUp().CopiedObjects
		require.EqualValues(t, len(w.source.Keys(""))-had, copied)

		require.True(t, w.target.Lose(holding(t, w.target, "packs/", "b", 3)))
		r := w.backUp()
		require.EqualValues(t, 1, r.CopiedObjects)
		requireRestores(t, w.target, r.Logs)

		var sizes []int
		for range 8 {
			w.append("a", 20)
			require.NoError(t, w.log("a").Trim(t.Context(), w.ends["a"]-10))
			w.collect()
			r = w.backUp()
			sizes = append(sizes, len(w.target.Keys("")))
		}
		require.Positive(t, r.DeletedObjects)
		require.LessOrEqual(t, sizes[7], sizes[3], "objects after each run: %v", sizes)
		requireRestores(t, w.target, r.Logs)
	})
}

// A run knows the end of a restored log's extents, although the run before it had them only in the trash.
func TestBackupAfterARestoreFromTheTrash(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		require.NoError(t, w.home.Config.Jobs.Hold(t.Context()))
		w.append("a", 3)
		w.append("b", 12) // a cut has all entries of a
		require.NoError(t, w.proc.Client().Delete(t.Context(), "a"))
		w.backUp()
		_, err := w.proc.Client().RestoreTrash(t.Context(), wpd.TrashRestore{Name: "a"})
		require.NoError(t, err)
		r := w.backUp()
		require.Contains(t, r.Logs, backup.Range{Log: "a", First: 1, End: 4})
		requireRestores(t, w.target, r.Logs)
	})
}

// The cluster compacts and deletes while the backup waits for its first object of some kind.
// The backup goes on with newer metadata, and reports no damage.
func TestCollectionOvertakesBackup(t *testing.T) {
	for _, prefix := range []string{"chains/", "index/", "packs/"} {
		t.Run(strings.TrimSuffix(prefix, "/"), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				w := newBackupWorld(t)
				w.history()
				source := blobtest.NewFaults(w.source)
				held := source.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: prefix, Hang: true})
				var r *backup.Report
				var err error
				var running sync.WaitGroup
				running.Go(func() { r, err = backup.Run(t.Context(), w.config(source, w.target)) })
				require.NoError(t, held.Wait(t.Context(), 1))
				w.append("a", 5)
				require.NoError(t, w.log("a").Trim(t.Context(), 15))
				require.NoError(t, w.log("b").Trim(t.Context(), 20))
				w.restart()
				require.Positive(t, w.collect().DeletedObjects)
				held.Release()
				running.Wait()
				require.NoError(t, err)
				require.EqualValues(t, 2, r.Snapshots)
				require.Equal(t, []backup.Range{{Log: "a", First: 15, End: 28}, {Log: "b", First: 20, End: 23}, {Log: "empty", First: 1, End: 1}}, r.Logs)
				requireRestores(t, w.target, r.Logs)
			})
		})
	}
}

// Logs move between the chains of two nodes in both directions, before the snapshot and while
// the tails are read. The copy never continues a log behind entries that it lacks.
func TestLogsMoveDuringBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := testcluster.New(t, 3, testcluster.WithConfig(func(_ int, c *node.Config) { configure(c) }))
		ends := map[string]wpd.LSN{"a": 1, "b": 1}
		moves := 0
		move := func() {
			moves++
			for i, name := range []string{"a", "b"} {
				l, err := testcluster.OpenLog(t.Context(), c.Client(), name)
				require.NoError(t, err)
				ends[name] = appendTo(t, l, ends[name], 1)
				_, err = c.Node(2).Node().MoveLog(t.Context(), name, c.Node((i+moves)%2).Name)
				require.NoError(t, err)
				ends[name] = appendTo(t, l, ends[name], 1)
			}
		}
		move()
		move()
		acknowledged := ends["a"]
		source, target := blobtest.NewFaults(c.Store), blobtest.NewMem()
		turn := make(chan struct{}, 1) // the chains are listed concurrently
		source.Hook(func(_ context.Context, op blobtest.Op) error {
			if op.Kind == blobtest.List && strings.HasPrefix(op.Key, "chains/") {
				turn <- struct{}{}
				defer func() { <-turn }()
				move()
			}
			return nil
		})
		r, err := backup.Run(t.Context(), backup.Config{Moment: withoutMoment(c.Node(2).Node().SaveSnapshot), Source: open(source), Target: open(target), Logger: discard})
		require.NoError(t, err)
		require.GreaterOrEqual(t, moves, 4)
		require.Len(t, r.Logs, 2)
		for _, l := range r.Logs {
			require.GreaterOrEqual(t, l.End, acknowledged)
		}
		requireRestores(t, target, r.Logs)
	})
}

// A second backup is killed after each of its writes. The copy is then exactly the first
// backup or exactly the second, and the next run finishes the second.
func TestBackupKilledAtEveryWrite(t *testing.T) {
	t.Parallel()
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 3)
		w.backUp()
		w.append("a", 2)
		w.collect()
		w.appendTail("a", 1)
		first := w.backUp().Logs
		w.append("a", 3)
		w.restart()
		w.collect()
		w.append("a", 1)
		w.append("new", 1)
		w.appendTail("a", 1)
		whole, err := w.try(w.target.Clone())
		require.NoError(t, err)
		require.Positive(t, whole.DeletedObjects)

		outcomes := make(map[bool]int)
		for writes := int64(1); ; writes++ {
			target := w.target.Clone()
			ctx, kill := context.WithCancel(t.Context())
			faults := blobtest.NewFaults(target)
			var done atomic.Int64
			faults.Hook(func(_ context.Context, op blobtest.Op) error {
				if (op.Kind == blobtest.Create || op.Kind == blobtest.Delete) && !strings.HasPrefix(op.Key, "probe/") && done.Add(1) > writes {
					kill()
					return context.Canceled
				}
				return nil
			})
			r, err := backup.Run(ctx, w.config(w.source, faults))
			kill()
			if done.Load() <= writes {
				require.NoError(t, err)
				break
			}
			require.Error(t, err)
			outcomes[r != nil]++
			want := first
			if r != nil {
				want = whole.Logs
			}
			requireReads(t, target, want)
			if writes%testenv.Pick[int64](5, 1) == 0 {
				requireRestores(t, target, want)
			}
			stored := 0
			for _, key := range target.Keys("") {
				if _, old := w.target.Object(key); !old && !strings.HasPrefix(key, "backup/") && !strings.HasPrefix(key, "checkpoint") {
					stored++
				}
			}
			again, err := w.try(target)
			require.NoError(t, err)
			require.Equal(t, whole.Logs, again.Logs)
			require.Equal(t, whole.CopiedObjects-uint64(stored), again.CopiedObjects)
			requireWhole(t, target)
		}
		require.Greater(t, outcomes[false], 10)
		require.Positive(t, outcomes[true])
	})
}

// No tool takes a first backup that never committed for a bucket, and the next run resumes it.
func TestUnfinishedFirstBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 10)
		ctx, kill := context.WithCancel(t.Context())
		defer kill()
		c := w.config(w.source, w.target)
		c.Progress = func(p backup.Progress) {
			if p.Objects > 0 {
				kill()
			}
		}
		_, err := backup.Run(ctx, c)
		require.ErrorIs(t, err, context.Canceled)
		_, err = offline.Verify(t.Context(), open(w.target), offline.VerifyOptions{})
		require.ErrorIs(t, err, backup.ErrUnfinished)
		_, err = node.OpenRecovery(t.Context(), node.RecoverConfig{Store: open(w.target), DataDir: t.TempDir()})
		require.ErrorIs(t, err, backup.ErrUnfinished)
		requireRestores(t, w.target, w.backUp().Logs)
	})
}

// Of two runs on one copy, the one that began first cannot commit.
func TestLaterBackupFencesEarlier(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 3)
		source := blobtest.NewFaults(w.source)
		held := source.Add(blobtest.Fault{Kind: blobtest.Read, Prefix: "nodes/", Hang: true})
		c := w.config(source, w.target)
		var err error
		var running sync.WaitGroup
		running.Go(func() { _, err = backup.Run(t.Context(), c) })
		require.NoError(t, held.Wait(t.Context(), 1))
		w.append("a", 3)
		w.backUp()
		r := w.backUp()
		held.Release()
		running.Wait()
		require.ErrorIs(t, err, fs.ErrExist)
		require.ErrorContains(t, err, "another backup")
		requireRestores(t, w.target, r.Logs)
	})
}
