package e2e

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/rpc/wpdpb/adminv1"
	"github.com/wpd-io/wpd/wal/offline"
)

// metadata returns those of a node that has just been closed.
func (w *lossWorld) metadata() *fsm.State {
	s, _, err := checkpoint.Newest(w.Context(), w.cfg.Store)
	require.NoError(w, err)
	return s
}

// ofNewestBase returns the fragments and packs that have pieces of the base with the highest id.
func (w *lossWorld) ofNewestBase() []string {
	var newest fragment.LogID
	holders := make(map[fragment.LogID][]string)
	for _, key := range append(w.mem.Keys(fragment.ChainsPrefix()), w.mem.Keys(fragment.PacksPrefix())...) {
		data, _ := w.mem.Object(key)
		head, err := fragment.DecodeHead(data)
		require.NoError(w, err)
		if head.Kind != fragment.KindFragment && head.Kind != fragment.KindPack {
			continue
		}
		offset, length := head.Directory()
		d, err := fragment.DecodeDirectory(head, data, data[offset:offset+length])
		require.NoError(w, err)
		for _, s := range d.Slices {
			holders[s.Log] = append(holders[s.Log], key)
			newest = max(newest, s.Log)
		}
	}
	return holders[newest]
}

// awaitCleaning returns as soon as the background has cleaned all of a log, and so before a collection.
func (w *lossWorld) awaitCleaning(log string) {
	require.Eventually(w, func() bool {
		info := infoOf(w.T, w.log(log))
		return info.Cleaning.To == info.Tail
	}, time.Hour, 100*time.Millisecond)
}

// putAcrossChains writes each group of words to a chain of its own, which no cleaning meets half way.
func (w *lossWorld) putAcrossChains(log string, groups ...string) {
	_, err := w.log(log).Hold(w.Context(), "test", infoOf(w.T, w.log(log)).First)
	require.NoError(w, err)
	for _, words := range groups {
		w.put(log, words)
		w.restart()
	}
	require.NoError(w, w.log(log).Release(w.Context(), "test"))
}

// verify checks the bucket, and searches a backup unless that is nil.
func (w *lossWorld) verify(target *blobtest.Mem) *offline.Report {
	r, err := offline.Verify(w.Context(), w.cfg.Store, offline.VerifyOptions{URL: "bucket"})
	require.NoError(w, err)
	if target != nil {
		require.NoError(w, r.SearchBackup(w.Context(), "backup", open(target), w.cfg.Store))
	}
	return r
}

func (w *lossWorld) backUp(target *blobtest.Mem) error {
	_, err := node.Backup(w.Context(), w.node, node.BackupConfig{ToStore: open(target)})
	return err
}

// recover replaces the node, which must be closed, by a recovered one. from may be nil.
func (w *lossWorld) recover(from *blobtest.Mem) *adopt.Report {
	w.cfg.DataDir = w.TempDir()
	c := node.RecoverConfig{Store: w.cfg.Store, DataDir: w.cfg.DataDir}
	if from != nil {
		c.FromStore = open(from)
	}
	r, err := node.OpenRecovery(w.Context(), c)
	require.NoError(w, err)
	preview, err := r.Look(w.Context())
	require.NoError(w, err)
	report, err := r.Run(w.Context())
	require.NoError(w, errors.Join(err, r.Close()))
	w.start()
	require.Empty(w, report.Conflicts)
	require.Equal(w, report.CleaningsUndone, preview.CleaningsUndone)
	require.Equal(w, report.Lost, preview.Lost)
	return report
}

// requireNoEntryLost checks that the lost objects of a deleted base are no damage, although an index still names them.
func (w *lossWorld) requireNoEntryLost() {
	w.Helper()
	require.Empty(w, w.verify(nil).Problems)
	target := blobtest.NewMem()
	require.NoError(w, w.backUp(target))
	r, err := offline.Verify(w.Context(), open(target), offline.VerifyOptions{})
	require.NoError(w, err)
	require.Empty(w, r.Problems, "of the copy")
}

// requireGoesOn checks that cleaning, verification and a backup work, and what the table then has.
func (w *lossWorld) requireGoesOn(want string) {
	w.Helper()
	w.put("table", "z=1 z=2")
	w.requireRepaired()
	w.restart()
	require.Equal(w, want, w.words("table"))
	require.NoError(w, w.backUp(blobtest.NewMem()))
}

func (w *lossWorld) encrypt() {
	w.cfg.Encryption = node.EncryptionConfig{Store: open(blobtest.NewMem()), MasterKey: make([]byte, 32)}
	w.restart()
}

func TestRecoveryUndoesACleaningWhoseBaseIsLost(t *testing.T) {
	for _, second := range []bool{false, true} {
		for _, encrypted := range []bool{false, true} {
			t.Run(fmt.Sprintf("second=%t,encrypted=%t", second, encrypted), func(t *testing.T) {
				inLossWorld(t, lossCycle, func(w *lossWorld) { undoCleaning(w, second, encrypted) })
			})
		}
	}
}

func undoCleaning(w *lossWorld, second, encrypted bool) {
	config := byKey
	if config.Encrypt = encrypted; encrypted {
		w.encrypt()
	}
	w.create("table", config)
	groups := []string{"trimmed=1 a=1 b=1", "a=2 c=1", "c=2", "d=1", "d=2"}
	if second {
		w.putAcrossChains("table", groups[0])
		w.requireRepaired()
		groups = groups[1:]
	}
	w.putAcrossChains("table", groups...)
	w.awaitCleaning("table")
	base := w.ofNewestBase()
	if encrypted {
		w.mem.Put(base[0], []byte("damaged"))
	} else {
		w.lose(base...)
	}
	require.NoError(w, w.log("table").Trim(w.Context(), 2))
	for _, name := range []string{"fork", "deleted"} {
		_, err := w.log("table").Fork(w.Context(), name, wpd.ForkOptions{})
		require.NoError(w, err)
	}
	w.put("deleted", "own=1")
	require.NoError(w, w.node.Client().Delete(w.Context(), "deleted"))
	w.put("table", "later=1")
	w.restart() // a cleaning would take the base from the cache
	time.Sleep(10 * lossCycle)
	require.NoError(w, w.node.Close())

	r := w.verify(nil)
	require.Equal(w, []string{"cluster", "recover"}, r.Next.Args, "%v", r.Problems)
	report := w.recover(nil)
	require.Equal(w, []string{"deleted (in the trash)", "fork", "table"}, report.CleaningsUndone)
	require.Empty(w, report.Lost)
	w.requireNoEntryLost()
	const originals = "a=1 b=1 a=2 c=1 c=2 d=1 d=2"
	require.Equal(w, originals+" later=1", w.words("table"))
	require.Equal(w, originals, w.words("fork"))
	_, err := w.node.Client().RestoreTrash(w.Context(), wpd.TrashRestore{Name: "deleted"})
	require.NoError(w, err)
	require.Equal(w, originals+" own=1", w.words("deleted"))
	w.requireGoesOn("b=1 a=2 c=2 d=2 later=1 z=2")
	require.Equal(w, "b=1 a=2 c=2 d=2", w.words("fork"))
}

// loseBaseAfterCollection leaves the originals of the table's base only in the backup that it returns.
func (w *lossWorld) loseBaseAfterCollection() *blobtest.Mem {
	target := blobtest.NewMem()
	w.create("table", byKey)
	w.put("table", "a=1 b=1")
	w.requireRepaired()
	w.putAcrossChains("table", "a=2 c=1", "c=2", "d=1", "d=2")
	require.NoError(w, w.backUp(target))
	w.requireRepaired()
	require.Empty(w, w.holding("c=1"))
	w.lose(w.ofNewestBase()...)
	w.put("table", "later=1")
	w.restart()
	require.ErrorAs(w, w.backUp(target), new(*backup.DamageError))
	return target
}

func TestRecoveryTakesTheOriginalsOfABaseFromABackup(t *testing.T) {
	for _, into := range []string{"own", "empty"} {
		t.Run(into, func(t *testing.T) {
			inLossWorld(t, -1, func(w *lossWorld) {
				target := w.loseBaseAfterCollection()
				require.NoError(w, w.node.Close())
				require.Empty(w, w.verify(nil).Intact)
				require.Equal(w, []string{"cluster", "recover", "--from", "backup"}, w.verify(target).Next.Args)
				if into == "empty" {
					w.mem = blobtest.NewMem()
					w.cfg.Store = open(w.mem)
				}
				report := w.recover(target)
				require.Equal(w, []string{"table"}, report.CleaningsUndone)
				require.Empty(w, report.Lost)
				w.requireNoEntryLost()
				require.Equal(w, "a=1 b=1 a=2 c=1 c=2 d=1 d=2 later=1", w.words("table"))
				w.requireGoesOn("b=1 a=2 c=2 d=2 later=1 z=2")
			})
		})
	}
}

// acceptAsAdvised follows the step of a verification, which must be an acceptance that ends all problems.
func (w *lossWorld) acceptAsAdvised(target *blobtest.Mem) {
	w.Helper()
	r := w.verify(target)
	require.Equal(w, offline.RepairAccept, r.Next.Repair, "%+v", r.Problems)
	e, err := strconv.ParseUint(r.Next.Args[2], 10, 64)
	require.NoError(w, err)
	_, err = node.AcceptLoss(w.Context(), w.node, &adminv1.AcceptLossRequest{ChainEpoch: e})
	require.NoError(w, err)
	require.Empty(w, w.verify(nil).Problems)
	require.NoError(w, w.backUp(blobtest.NewMem()))
}

// requireUndoneInPart follows the steps of verification to their end. want is the table after the recovery.
func (w *lossWorld) requireUndoneInPart(target *blobtest.Mem, want string) {
	w.Helper()
	require.NoError(w, w.node.Close())
	require.Empty(w, w.verify(nil).Intact)
	require.Equal(w, []string{"cluster", "recover", "--from", "backup"}, w.verify(target).Next.Args)
	report := w.recover(target)
	require.Equal(w, []string{"table"}, report.CleaningsUndoneInPart)
	require.Len(w, report.Lost, 1)
	words := func() string { return strings.Join(slices.Compact(strings.Fields(w.words("table"))), " ") }
	require.Equal(w, want, words())
	w.acceptAll(target)
	require.Equal(w, want, words())
}

// acceptAll follows the steps of verification, which must be a few acceptances.
func (w *lossWorld) acceptAll(target *blobtest.Mem) {
	w.Helper()
	for step := 0; !w.verify(nil).OK(); step++ {
		r := w.verify(target)
		require.Less(w, step, 4, "%+v", r.Problems)
		require.Equal(w, offline.RepairAccept, r.Next.Repair, "%+v", r.Problems)
		e, err := strconv.ParseUint(r.Next.Args[2], 10, 64)
		require.NoError(w, err)
		_, err = node.AcceptLoss(w.Context(), w.node, &adminv1.AcceptLossRequest{ChainEpoch: e})
		require.NoError(w, err)
	}
}

func TestCleaningIsUndoneIfAnOriginalIsLostToo(t *testing.T) {
	inLossWorld(t, -1, func(w *lossWorld) {
		target := w.loseBaseAfterCollection()
		for _, key := range (&lossWorld{mem: target}).holding("c=2") {
			target.Lose(key)
		}
		w.requireUndoneInPart(target, "a=1 b=1 a=2 c=1 lost d=1 d=2 later=1")
		w.requireGoesOn("b=1 a=2 c=1 d=2 later=1 z=2")
	})
}

func TestRecoveryTakesWhatAnOldBackupHasOfACleanedPart(t *testing.T) {
	for cleaned, want := range map[bool]string{false: "a=1 b=1 a=2 c=1 lost later=1", true: "b=1 a=2 c=1 lost later=1"} {
		for _, restarts := range []bool{false, true} {
			t.Run(fmt.Sprintf("cleaned=%t,restarts=%t", cleaned, restarts), func(t *testing.T) {
				inLossWorld(t, -1, func(w *lossWorld) {
					target := w.loseBaseAfterOldBackup(cleaned, func() {
						if restarts {
							w.restart()
						}
					})
					if restarts {
						require.ErrorAs(w, w.backUp(target), new(*backup.DamageError))
					}
					w.requireUndoneInPart(target, want)
					w.requireGoesOn("b=1 a=2 c=1 later=1 z=2")
				})
			})
		}
	}
}

func TestCleaningIsUndoneInPartForForksAndTheTrash(t *testing.T) {
	inLossWorld(t, -1, func(w *lossWorld) {
		target := w.loseBaseAfterOldBackup(true, w.restart)
		for _, name := range []string{"fork", "deleted"} {
			_, err := w.log("table").Fork(w.Context(), name, wpd.ForkOptions{})
			require.NoError(w, err)
		}
		require.NoError(w, w.node.Client().Delete(w.Context(), "deleted"))
		require.NoError(w, w.node.Close())
		report := w.recover(target)
		require.Equal(w, []string{"deleted (in the trash)", "fork", "table"}, report.CleaningsUndoneInPart)
		require.Len(w, report.Lost, 3)
		require.Equal(w, "b=1 a=2 c=1 lost later=1", w.words("fork"))
		w.acceptAll(target)
		w.requireGoesOn("b=1 a=2 c=1 later=1 z=2")
	})
}

func TestCleaningStaysIfOnlyItsBaseHasAnEntry(t *testing.T) {
	inLossWorld(t, -1, func(w *lossWorld) {
		target := blobtest.NewMem()
		w.create("table", byKey)
		w.put("table", "a=1 b=1 a=2")
		require.NoError(w, w.backUp(target))
		for i := range 8 { // enough for several blocks
			w.put("table", fmt.Sprintf("%d=%s", i, strings.Repeat("x", 600<<10)))
		}
		w.put("table", "last=1")
		w.requireRepaired()
		w.restart()
		key := w.holding("b=1")[0]
		data, _ := w.mem.Object(key)
		w.mem.Put(key, bytes.Replace(data, []byte("b=1"), []byte("b=?"), 1))
		w.restart()
		words := strings.Fields(w.words("table"))
		require.True(w, words[0] == "lost" && words[len(words)-1] == "last=1")
		require.NoError(w, w.node.Close())
		require.Len(w, w.verify(target).Next.Before, 1)
		require.Empty(w, w.recover(target).CleaningsUndone)
	})
}

// The backup has a base and nothing after it, and the chains of the later entries are gone.
func TestRecoveryTakesAnOldBaseWhoseSuccessorsLeftNoTrace(t *testing.T) {
	inLossWorld(t, -1, func(w *lossWorld) {
		target := blobtest.NewMem()
		w.create("table", byKey)
		w.put("table", "a=1 b=1 a=2")
		w.restart()
		w.requireRepaired()
		require.NoError(w, w.backUp(target))
		for i := range 4 {
			w.restart()
			w.put("table", fmt.Sprintf("a=%d c=%d", i+3, i))
			w.requireRepaired()
		}
		w.restart()
		w.lose(w.ofNewestBase()...)
		w.restart()
		w.put("table", "later=1")
		w.requireUndoneInPart(target, "b=1 a=2 lost later=1")
		w.requireGoesOn("b=1 a=2 later=1 z=2")
	})
}

// loseBaseAfterOldBackup returns a backup that lacks the newest cleaned entries. It has a base if cleaned is set.
// between is called before each of two later cleanings.
func (w *lossWorld) loseBaseAfterOldBackup(cleaned bool, between func()) *blobtest.Mem {
	target := blobtest.NewMem()
	w.create("table", byKey)
	w.put("table", "a=1 b=1 a=2")
	if cleaned {
		w.requireRepaired()
	}
	w.put("table", "c=1")
	require.NoError(w, w.backUp(target))
	for _, words := range []string{"c=2 c=3", "d=1 d=2"} {
		between()
		w.put("table", words)
		w.requireRepaired()
	}
	between()
	w.put("table", "later=1")
	w.restart()
	w.lose(w.ofNewestBase()...)
	w.restart()
	require.Empty(w, w.holding("b=1"))
	return target
}

func TestVerifyNamesTheRestoreOfACleanedPartBeforeAnAcceptance(t *testing.T) {
	for _, cleaned := range []bool{false, true} {
		t.Run(fmt.Sprintf("cleaned=%t", cleaned), func(t *testing.T) {
			inLossWorld(t, -1, func(w *lossWorld) {
				target := w.loseBaseAfterOldBackup(cleaned, sync.OnceFunc(func() {
					time.Sleep(time.Second)
					require.NoError(w, w.backUp(blobtest.NewMem())) // it may have more, so the older one undoes no cleaning
				}))
				history, err := backup.ReadHistory(w.Context(), open(target))
				require.NoError(w, err)
				at := history.Runs[0].Time.UTC().Format(backup.TimeLayout)
				for range 2 {
					next := w.verify(target).Next
					require.Equal(w, offline.RepairAccept, next.Repair)
					require.Equal(w, [][]string{{"restore", "table", "--from", "backup", "--at", at, "--as", "table-restored"}}, next.Before)
					require.NotContains(w, next.Text, "No intact copy")
					require.ErrorAs(w, w.backUp(target), new(*backup.DamageError))
				}
				require.NoError(w, w.node.Close())
				require.Empty(w, w.recover(target).CleaningsUndone)
			})
		})
	}
}

// recoverChanged cleans a table, and recovers from metadata that change has made of the node's.
func (w *lossWorld) recoverChanged(change func(s *fsm.State, table fsm.Log) *fsm.State) {
	w.create("table", byKey)
	w.put("table", "a=1 a=2 b=1")
	w.requireRepaired()
	require.NoError(w, w.node.Close())
	s := w.metadata()
	table, _ := s.LogByName("table")
	s = change(s, *table)
	_, err := s.Apply(s.AppliedIndex()+100, fsm.NewBeginCollection())
	require.NoError(w, err)
	_, err = checkpoint.Write(w.Context(), w.cfg.Store, s)
	require.NoError(w, err)
	w.recover(nil)
}

func TestLossOfABaseWithoutALogCanBeAccepted(t *testing.T) {
	inLossWorld(t, -1, func(w *lossWorld) {
		w.recoverChanged(func(s *fsm.State, table fsm.Log) *fsm.State {
			result, err := s.Apply(s.AppliedIndex()+1, fsm.NewDeletePartition(table.Base.Log))
			require.NoError(w, errors.Join(err, result.Err))
			return s
		})
		require.Equal(w, "lost", w.words("table"))
		w.acceptAsAdvised(nil)
		w.requireGoesOn("z=2")
	})
}

func TestBaseThatDisagreesWithItsDirectoryCanBeAccepted(t *testing.T) {
	inLossWorld(t, -1, func(w *lossWorld) {
		w.recoverChanged(func(s *fsm.State, table fsm.Log) *fsm.State {
			base := *table.Base
			base.Entries--
			table.Base = &base
			return fsm.WithLogs(s, map[fragment.LogID][]*fsm.Log{0: {&table}})
		})
		require.Equal(w, offline.KindMismatch, w.verify(nil).Problems[0].Kind)
		w.acceptAsAdvised(nil)
		w.requireGoesOn("a=2 b=1 z=2")
	})
}
