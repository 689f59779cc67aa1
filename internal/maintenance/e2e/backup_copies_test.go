package e2e

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/internal/tools/export"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// copiesWorld is a world whose backups keep a history, or do not.
type copiesWorld struct {
	*backupWorld
	keep time.Duration
}

func withAndWithoutHistory(t *testing.T, script func(w *copiesWorld)) {
	for _, keep := range []time.Duration{0, day} {
		t.Run(fmt.Sprint("keep ", keep), func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) { script(&copiesWorld{newBackupWorld(t), keep}) })
		})
	}
}

func (w *copiesWorld) run() (*backup.Report, error) {
	time.Sleep(time.Minute)
	c := w.config(w.source, w.target)
	c.Keep = w.keep
	return backup.Run(w.Context(), c)
}

func (w *copiesWorld) runWithDamage() *backup.Report {
	w.Helper()
	r, err := w.run()
	require.ErrorAs(w, err, new(*backup.DamageError))
	return r
}

// backUpAndCompact leaves the entries of the logs a and b in fragments in the backup, and in one pack in the bucket.
func (w *copiesWorld) backUpAndCompact() (pack string) {
	w.append("a", 4)
	w.append("b", 5)
	value(w.run())
	w.restart()
	w.append("a", 1)
	w.collect()
	w.collect()
	pack = holding(w.T, w.source, "", "a", 1)
	require.Contains(w, pack, fragment.PacksPrefix())
	return pack
}

// loseAll removes the objects with a prefix whose keys have a text.
func loseAll(t *testing.T, mem *blobtest.Mem, prefix, text string) {
	t.Helper()
	keys := slices.DeleteFunc(mem.Keys(prefix), func(key string) bool { return !strings.Contains(key, text) })
	require.NotEmpty(t, keys)
	for _, key := range keys {
		require.True(t, mem.Lose(key))
	}
}

func chainOf(pack string) fragment.Epoch {
	e, _, err := fragment.ParsePackKey(pack)
	return value(e, err)
}

// written returns the first n entries of a log.
func written(log string, n int) (all []string) {
	for lsn := range wpd.LSN(n) {
		all = append(all, entry(log, lsn+1))
	}
	return all
}

// readOffline returns the entries of a log in a bucket, and its losses.
func readOffline(t *testing.T, mem *blobtest.Mem, at time.Time, log string) (entries []string, lost []*api.DataLossError) {
	t.Helper()
	b := value(offline.Open(t.Context(), open(mem), offline.Options{At: at}))
	l := value(b.Find(log))
	for e, err := range b.Read(t.Context(), l, offline.ReadOptions{}) {
		if loss, ok := errors.AsType[*api.DataLossError](err); ok {
			lost = append(lost, loss)
			continue
		}
		require.NoError(t, err)
		entries = append(entries, string(e.Data))
	}
	exported := value(export.FromBucket(b, l, open(mem), offline.Options{At: at}).Bounds(t.Context()))
	require.Equal(t, export.Range{From: l.First, To: l.End}, exported)
	return entries, lost
}

// served returns the entries that a node has of a log, up to the first loss.
func served(t *testing.T, c *wpd.Client, log string) (entries []string) {
	t.Helper()
	for e, err := range value(c.Log(t.Context(), log)).Read(t.Context(), wpd.Earliest) {
		if errors.As(err, new(*api.DataLossError)) {
			break
		}
		require.NoError(t, err)
		entries = append(entries, string(e.Data))
	}
	return entries
}

// requireAllWaysBack checks that a read, a restore and a recovery of a run each give the first entries of logs.
// endsKnown says that none reports a loss.
func (w *copiesWorld) requireAllWaysBack(at time.Time, counts map[string]int, endsKnown bool) {
	w.Helper()
	d := w.newDrill(false)
	b := d.recover(at)
	require.NotZero(w, b.DamagedTotal)
	require.Equal(w, b.DamagedTotal, b.Replaced)
	recovered := value(d.home.Start(w.Context()))
	defer recovered.Crash()
	for log, n := range counts {
		want := written(log, n)
		entries, lost := readOffline(w.T, w.target, at, log)
		require.Equal(w, want, entries)
		require.Equal(w, want, served(w.T, recovered.Client(), log))

		as := log + "-restored"
		r, err := restore.Run(w.Context(), restore.Config{Copy: open(w.target), Client: recovered.Client(), Name: log, As: as, At: at, SkipLost: !endsKnown})
		require.NoError(w, err)
		require.Equal(w, want, served(w.T, recovered.Client(), as))
		require.Equal(w, len(lost), r.LostTotal)
		for _, loss := range lost {
			require.False(w, endsKnown, loss)
			require.EqualValues(w, n+1, loss.From)
		}
	}
	if endsKnown {
		require.NoError(w, recovered.Stop())
		requireWhole(w.T, d.mem)
	}
	require.True(w, value(offline.Verify(w.Context(), open(w.target), offline.VerifyOptions{Options: offline.Options{At: at}})).Damaged())
}

func TestBackupGivesTheEntriesOfALostPack(t *testing.T) {
	withAndWithoutHistory(t, func(w *copiesWorld) {
		require.True(w, w.source.Lose(w.backUpAndCompact()))
		w.runWithDamage()
		w.requireAllWaysBack(time.Time{}, map[string]int{"a": 5, "b": 5}, true)
	})
}

func TestBackupGivesTheEntriesOfADamagedPack(t *testing.T) {
	withAndWithoutHistory(t, func(w *copiesWorld) {
		flip(w.T, w.source, w.backUpAndCompact(), entry("a", 2))
		w.runWithDamage()
		w.requireAllWaysBack(time.Time{}, map[string]int{"a": 5, "b": 5}, true)
	})
}

func TestBackupGivesTheEntriesOfARunWithoutIndexes(t *testing.T) {
	withAndWithoutHistory(t, func(w *copiesWorld) {
		e := chainOf(w.backUpAndCompact())
		value(w.run())
		loseAll(w.T, w.target, fragment.PackPrefix(e), "index-")
		loseAll(w.T, w.target, fragment.IndexPrefix(e), "")
		w.requireAllWaysBack(time.Time{}, map[string]int{"a": 5, "b": 5}, false)
	})
}

func TestEarlierRunGetsALostFragmentFromALaterPack(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &copiesWorld{newBackupWorld(t), day}
		w.append("a", 4)
		first := value(w.run())
		w.append("a", 6)
		w.restart()
		w.collect()
		value(w.run())
		require.True(t, w.target.Lose(holding(t, w.target, fragment.ChainsPrefix(), "a", 2)))
		w.requireAllWaysBack(first.Time, map[string]int{"a": 4}, true)
	})
}

func TestOnlyEntriesWithoutAnyCopyAreLost(t *testing.T) {
	withAndWithoutHistory(t, func(w *copiesWorld) {
		require.True(w, w.source.Lose(w.backUpAndCompact()))
		w.runWithDamage()
		require.True(w, w.target.Lose(holding(w.T, w.target, "", "a", 2)))
		want := slices.Delete(written("a", 5), 1, 2)

		entries, lost := readOffline(w.T, w.target, time.Time{}, "a")
		require.Equal(w, want, entries)
		require.Len(w, lost, 1)
		require.Equal(w, [2]wpd.LSN{2, 3}, [2]wpd.LSN{lost[0].From, lost[0].To})
		r := value(restore.Run(w.Context(), restore.Config{Copy: open(w.target), Client: w.proc.Client(), Name: "a", As: "again", SkipLost: true}))
		require.Equal(w, 1, r.LostTotal)
		require.Equal(w, want, served(w.T, w.proc.Client(), "again"))
		require.Zero(w, w.newDrill(false).recover(time.Time{}).Replaced)
	})
}

func TestOwnBucketGivesTheEntriesOfALostPackUntilCollection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newBackupWorld(t)
		w.append("a", 9)
		before := w.source.Clone()
		w.collect()
		for _, key := range before.Keys(fragment.ChainsPrefix()) {
			data, _ := before.Object(key)
			w.source.Put(key, data)
		}
		require.True(t, w.source.Lose(holding(t, w.source, fragment.PacksPrefix(), "a", 1)))
		entries, lost := readOffline(t, w.source, time.Time{}, "a")
		require.Equal(t, written("a", 9), entries)
		require.Empty(t, lost)
	})
}

func TestIntactBackupIsReadWithoutASearch(t *testing.T) {
	withAndWithoutHistory(t, func(w *copiesWorld) {
		w.backUpAndCompact()
		value(w.run())
		watched := blobtest.NewFaults(w.target)
		searches := watched.Add(blobtest.Fault{Kind: blobtest.List, Prefix: fragment.PacksPrefix()})
		value(restore.Run(w.Context(), restore.Config{Copy: open(watched), Client: w.proc.Client(), Name: "a", As: "again"}))
		b := value(offline.Open(w.Context(), open(watched), offline.Options{}))
		for _, err := range b.Read(w.Context(), value(b.Find("a")), offline.ReadOptions{}) {
			require.NoError(w, err)
		}
		require.Zero(w, searches.Hits())
	})
}

func TestLastIntactRunHasWhatALostBaseReplaced(t *testing.T) {
	withAndWithoutHistory(t, func(w *copiesWorld) {
		ctx := w.Context()
		log := value(w.proc.Client().Create(ctx, "kv", wpd.LogConfig{Compaction: wpd.Compaction{Enabled: true}}))
		writer := value(log.Writer(ctx))
		for i := range 4 {
			value(writer.AppendBatch(ctx, []wpd.Entry{wpd.Keyed(fmt.Append(nil, i%2), []byte(entry("kv", wpd.LSN(i+1))))}))
		}
		require.NoError(w, writer.Close())
		intact := value(w.run())
		w.collect()
		w.collect()
		require.NotZero(w, value(log.Info(ctx)).Cleaning.To)
		for key, data := range objects(w.source) {
			if strings.Contains(data, entry("kv", 4)) {
				require.True(w, w.source.Lose(key))
			}
		}
		for range 3 {
			w.append("a", 1)
			w.runWithDamage()
		}
		entries, lost := readOffline(w.T, w.target, time.Time{}, "kv")
		require.Empty(w, entries)
		require.NotEmpty(w, lost)

		h := value(backup.ReadHistory(ctx, open(w.target)))
		require.Len(w, h.Runs, 4)
		run, found, err := backup.LastIntactRun(ctx, open(w.target), h.Runs[3])
		require.NoError(w, err)
		require.True(w, found)
		require.Equal(w, intact.Time, run.Time)
		entries, _ = readOffline(w.T, w.target, run.Time, "kv")
		require.Equal(w, written("kv", 4), entries)
		value(restore.Run(ctx, restore.Config{Copy: open(w.target), Client: w.proc.Client(), Name: "kv", As: "again", At: run.Time}))
		require.Equal(w, written("kv", 4), served(w.T, w.proc.Client(), "again"))
		require.Zero(w, w.newDrill(true).recover(run.Time).DamagedTotal)
	})
}

func (w *copiesWorld) search(mem *blobtest.Mem) (*copies.Backup, error) {
	run := value(backup.OpenAt(w.Context(), open(w.target), time.Time{})).Run()
	return copies.Open(w.Context(), open(w.target), open(mem), value(fragment.ParseClusterID(run.Cluster)))
}

func TestSearchOfABackup(t *testing.T) {
	withAndWithoutHistory(t, func(w *copiesWorld) {
		pack := w.backUpAndCompact()
		data, _ := w.source.Object(pack)
		slice := value(fragment.Decode(data)).Directory.Slices[0]
		opening := fragment.ChainKey(chainOf(pack), 0)
		require.True(w, w.source.Lose(opening))
		damaged := holding(w.T, w.target, "", "a", 2)
		flip(w.T, w.target, damaged, entry("a", 2))
		lost := copies.Lost{
			Keys:    []string{pack, opening, damaged, fragment.ClusterKey},
			Entries: []copies.Entries{{Epoch: chainOf(pack), Log: slice.Log, Attachment: slice.Attachment, From: 1, To: 4}},
		}
		check := func() {
			found := value(value(w.search(w.source)).Find(w.Context(), lost))
			require.Equal(w, []string{opening, fragment.ClusterKey}, found.Keys)
			require.Len(w, found.Holders, 2)
			for i, lsn := range []wpd.LSN{1, 3} {
				h := found.Holders[i]
				require.Equal(w, holding(w.T, w.target, "", "a", lsn), h.Key)
				require.Equal(w, [2]wpd.LSN{lsn, lsn + 1}, [2]wpd.LSN{h.From, h.To})
			}
		}
		check()
		w.proc.Crash()
		recoverOn(w.T, w.home)
		w.start()
		check() // the copy is of an earlier incarnation
	})
}

// ownRecovery is the configuration of a recovery of the world's own bucket from its backup.
func (w *copiesWorld) ownRecovery() node.RecoverConfig {
	d := &drill{backupWorld: w.backupWorld, mem: w.source, home: w.home}
	return d.from(time.Time{})
}

func TestBackupOfAnotherHistoryIsRefused(t *testing.T) {
	for name, diverge := range map[string]func(w *copiesWorld){
		"sealed that chain": func(w *copiesWorld) { w.append("a", 9) },
		"without that chain": func(w *copiesWorld) {
			w.restart()
			w.append("a", 1)
		},
	} {
		bubble.Test(t, func(t *testing.T) {
			w := &copiesWorld{backupWorld: newBackupWorld(t)}
			w.append("a", 2)
			earlier := w.source.Clone()
			diverge(w)
			value(w.run())
			value(w.search(earlier)) // nothing tells it from a bucket that has lost its newest objects

			home := homeOn(t, earlier)
			recoverOn(t, home)
			p := value(home.Start(t.Context()))
			appendTo(t, value(p.Client().Log(t.Context(), "a")), 3, 1)
			require.NoError(t, p.Stop())
			_, err := w.search(earlier)
			require.ErrorIs(t, err, copies.ErrOtherHistory)
			d := &drill{backupWorld: w.backupWorld, mem: earlier, home: home}
			d.requireRefused(d.from(time.Time{}), name)

			clone := w.newDrill(false)
			clone.recover(time.Time{})
			_, err = w.search(clone.mem)
			require.ErrorIs(t, err, copies.ErrOtherHistory)
		})
	}
}

func TestBackupOfACloneIsRefused(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &copiesWorld{backupWorld: newBackupWorld(t)}
		w.append("a", 2)
		require.NoError(t, w.proc.Stop())
		clone := w.source.Clone()
		home := homeOn(t, clone)
		require.NoError(t, os.CopyFS(home.Dir, os.DirFS(w.home.Dir)))
		p := value(home.Start(t.Context()))
		appendTo(t, value(p.Client().Log(t.Context(), "a")), 3, 1)
		require.NoError(t, p.Stop())
		w.start()
		w.append("a", 1)
		value(w.run())

		_, err := w.search(clone)
		require.ErrorIs(t, err, copies.ErrOtherHistory)
		require.ErrorContains(t, err, "another start")
	})
}

// lookAt returns what a dry run finds, which must change nothing.
func (w *copiesWorld) lookAt(c node.RecoverConfig) (*adopt.Report, *recovery.RecoveredBackup) {
	w.Helper()
	before := objects(w.source)
	r := value(node.OpenRecovery(w.Context(), c))
	report := value(r.Look(w.Context()))
	require.NoError(w, r.Close())
	require.Equal(w, before, objects(w.source))
	return report, r.Backup()
}

// requireWholeAgain starts the node, which must have all entries, and go on.
func (w *copiesWorld) requireWholeAgain() {
	w.Helper()
	w.start()
	require.NoError(w, w.proc.Client().SetGCPaused(w.Context(), false)) // outdated metadata pause it
	w.collect()
	w.collect()
	for log, end := range w.ends {
		w.append(log, 1)
		require.Equal(w, written(log, int(end)), served(w.T, w.proc.Client(), log))
	}
	require.NoError(w, w.proc.Stop())
	requireWhole(w.T, w.source)
}

func TestOwnBucketGetsWhatItHasLostFromItsBackup(t *testing.T) {
	for name, damage := range map[string]func(w *copiesWorld, pack string){
		"lost pack": func(w *copiesWorld, pack string) {
			require.True(w, w.source.Lose(pack))
			w.runWithDamage()
		},
		"damaged pack": func(w *copiesWorld, pack string) { flip(w.T, w.source, pack, entry("b", 3)) },
		"damaged pack that the backup has": func(w *copiesWorld, pack string) {
			value(w.run())
			flip(w.T, w.source, pack, entry("b", 3))
		},
		"pack and its indexes": func(w *copiesWorld, pack string) { loseAll(w.T, w.source, fragment.PackPrefix(chainOf(pack)), "") },
		"pack and all metadata": func(w *copiesWorld, pack string) {
			require.NoError(w, w.proc.Stop())
			w.home.Dir = filepath.Join(w.TempDir(), "new")
			require.True(w, w.source.Lose(pack))
			require.True(w, w.source.Lose(fragment.ClusterKey))
			loseAll(w.T, w.source, "", "checkpoint")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutHistory(t, func(w *copiesWorld) {
				pack := w.backUpAndCompact()
				w.append("newer", 2)
				damage(w, pack)
				w.proc.Crash()

				preview, planned := w.lookAt(w.ownRecovery())
				require.Empty(w, preview.Lost)
				require.True(w, planned.OwnBucket)
				require.NotEmpty(w, planned.Taken)
				done := value(recoverWith(w.Context(), w.ownRecovery()))
				require.Equal(w, planned.TakenTotal, done.CopiedObjects)
				w.requireWholeAgain()
				_, planned = w.lookAt(w.ownRecovery())
				require.NotContains(w, strings.Join(planned.Taken, " "), fragment.PacksPrefix())
			})
		})
	}
}

func TestRecoveryOfTheOwnBucketToAStatelessNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &copiesWorld{backupWorld: newBackupWorld(t)}
		require.True(t, w.source.Lose(w.backUpAndCompact()))
		w.proc.Crash()
		w.home.Dir = ""
		w.home.Config.Stateless = true
		value(recoverWith(t.Context(), w.ownRecovery()))
		w.requireWholeAgain()
	})
}

func TestRecoveryOfTheOwnBucketTakesJournalsAndWaitsForTheNodes(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		log := w.create("a", wpd.LogConfig{})
		w.append(log)
		w.append(log)
		copied := open(keepOpen{blobtest.NewMem()})
		value(node.Backup(w.Context(), w.Node(0).Node(), node.BackupConfig{ToStore: copied}))
		w.gc()
		packs := 0
		for key, err := range w.bucket().List(w.Context(), fragment.PacksPrefix(), "") {
			require.NoError(w, err)
			if !strings.Contains(key, "index") {
				require.NoError(w, w.bucket().Delete(w.Context(), key))
				packs++
			}
		}
		require.NotZero(w, packs)
		w.append(w.create("journaled", journalLog))

		alive := func(context.Context, string, string) bool { return true }
		_, err := node.OpenRecovery(w.Context(), node.RecoverConfig{FromStore: copied, Store: w.bucket(), Stateless: true, Alive: alive})
		require.ErrorAs(w, err, new(*recovery.AliveError))
		w.recoverWhole(node.RecoverConfig{FromStore: copied, JournalDirs: w.loseAll()})
	})
}

func TestRecoveryOfTheOwnBucketCanBeRepeated(t *testing.T) {
	for _, survive := range []int64{1, 5, 19, 23} {
		bubble.Test(t, func(t *testing.T) {
			w := &copiesWorld{backupWorld: newBackupWorld(t)}
			require.True(t, w.source.Lose(w.backUpAndCompact()))
			w.proc.Crash()
			ctx, kill := context.WithCancel(t.Context())
			defer kill()
			var writes atomic.Int64
			dying := blobtest.NewFaults(w.source)
			dying.Hook(func(_ context.Context, op blobtest.Op) error {
				if isWrite(op) && writes.Add(1) > survive {
					kill()
					return blobtest.ErrFault
				}
				return nil
			})
			c := w.ownRecovery()
			c.Store = open(dying)
			_, err := recoverWith(ctx, c)
			require.Error(t, err)
			value(recoverWith(t.Context(), w.ownRecovery()))
			w.requireWholeAgain()
		})
	}
}

func TestRefusalsOfARecoveryOfTheOwnBucket(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := &copiesWorld{newBackupWorld(t), day}
		require.True(t, w.source.Lose(w.backUpAndCompact()))
		require.NoError(t, w.proc.Stop())
		d := &drill{backupWorld: w.backupWorld, mem: w.source, home: w.home}
		d.requireRefused(d.from(time.Now()), "does not go back in time")

		other := newBackupWorld(t)
		other.append("a", 1)
		require.NoError(t, other.proc.Stop())
		d.mem = other.source
		d.requireRefused(d.from(time.Time{}), "belongs to cluster")
	})
}
