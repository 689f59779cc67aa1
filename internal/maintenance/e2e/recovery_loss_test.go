package e2e

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/recovery"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/node"
)

func oneCopy(c *node.Config) { c.JournalCopies = 1 }

// The metadata drop the empty extent, and node 1's compacted index has only that one of the log.
func TestMoveWithoutAppendIsNoLoss(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		other := w.create("other", wpd.LogConfig{})
		w.move(other, 1)
		w.append(other)
		moved := w.create("moved", wpd.LogConfig{})
		for i, to := range []int{1, 0, 1, 2, 0} {
			w.move(moved, to)
			if i != 2 {
				w.append(moved)
			}
		}
		w.gc()
		w.loseAll()
		w.recoverWhole(node.RecoverConfig{})
	})
}

// The last node has no majority, so only the bucket can show that its journal chain has ended.
func TestStopOneByOneNeedsNoJournals(t *testing.T) {
	t.Parallel()
	for name, goOn := range map[string]func(*world){
		"recovery": func(w *world) {
			for _, i := range w.All() {
				w.Wipe(i)
			}
			w.recoverWhole(node.RecoverConfig{})
		},
		"start": func(w *world) {
			w.Start(w.All()...)
			log, err := w.Client().Log(w.Context(), "a")
			require.NoError(w, err)
			w.append(log)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 3, nil, func(w *world) {
				log := w.create("a", journalLog)
				w.move(log, 2)
				w.append(log)
				w.append(log)
				w.Stop(0, 1, 2)
				goOn(w)
			})
		})
	}
}

// unknownJournalChain loses a cluster whose journal chain is in no checkpoint, and returns its journals.
func (w *world) unknownJournalChain() []string {
	log := w.create("a", journalLog)
	if len(w.All()) > 1 {
		w.move(log, 0)
	}
	w.append(log)
	w.append(log)
	journals := w.loseAll()
	all, err := checkpoint.List(w.Context(), w.bucket())
	require.NoError(w, err)
	for _, id := range all {
		require.NoError(w, w.Store.Delete(w.Context(), id.Key()))
	}
	return journals
}

// omitJournalCounts rewrites the openings as they are below feature level 6.
func (w *world) omitJournalCounts() {
	rewritten := make(map[string]fragment.Object)
	for key, err := range w.Store.List(w.Context(), "chains/", "") {
		require.NoError(w, err)
		data, _, err := w.Store.ReadRange(w.Context(), key, 0, fragment.ObjectBytesMax)
		require.NoError(w, err)
		o, err := fragment.Decode(data)
		require.NoError(w, err)
		if o.Directory.Journals > 0 {
			rewritten[key] = fragment.Encode(o.Head, &fragment.Directory{Opening: o.Directory.Opening})
		}
	}
	require.NotEmpty(w, rewritten)
	for key, o := range rewritten {
		require.NoError(w, w.Store.Delete(w.Context(), key))
		require.NoError(w, w.Store.Create(w.Context(), key, o.Parts))
	}
}

func TestOnlyJournalIsEnough(t *testing.T) {
	t.Run("by the opening", func(t *testing.T) {
		inWorld(t, 3, oneCopy, func(w *world) {
			journals := w.unknownJournalChain()
			require.Equal(w, "none", w.recoverWhole(node.RecoverConfig{JournalDirs: journals[:1]}).Base)
		})
	})
	t.Run("by the number of nodes", func(t *testing.T) {
		inWorld(t, 1, oneCopy, func(w *world) {
			journals := w.unknownJournalChain()
			w.omitJournalCounts()
			require.Equal(w, "none", w.recoverWhole(node.RecoverConfig{JournalDirs: journals}).Base)
		})
	})
}

func TestDryRunWithJournalsNeedsNoDataDirectory(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		journals := w.unknownJournalChain()
		empty := w.TempDir()
		for _, dir := range []string{empty, filepath.Join(empty, "new")} {
			r, err := node.OpenRecovery(w.Context(), node.RecoverConfig{Store: w.bucket(), DataDir: dir, JournalDirs: journals, DryRun: true})
			require.NoError(w, err)
			report, err := r.Look(w.Context())
			require.NoError(w, errors.Join(err, r.Close()))
			require.Len(w, report.Logs, 1)
			require.Empty(w, report.Lost, "the journals count")
		}
		created, err := os.ReadDir(empty)
		require.NoError(w, err)
		require.Empty(w, created)

		file := filepath.Join(empty, "file")
		require.NoError(w, os.WriteFile(file, nil, 0o600))
		_, err = node.OpenRecovery(w.Context(), node.RecoverConfig{Store: w.bucket(), DataDir: file, DryRun: true})
		require.ErrorContains(w, err, "is not a directory")
	})
}

func TestOneJournalOfThreeIsNotEnough(t *testing.T) {
	inWorld(t, 3, nil, func(w *world) {
		journals := w.unknownJournalChain()
		_, _, err := w.recover(node.RecoverConfig{JournalDirs: journals[:1]})
		require.ErrorAs(w, err, new(*recovery.JournalLossError))
		w.omitJournalCounts()
		_, _, err = w.recover(node.RecoverConfig{JournalDirs: journals[:1]})
		require.ErrorAs(w, err, new(*recovery.JournalLossError))
		w.recoverWhole(node.RecoverConfig{JournalDirs: journals[:2]})
	})
}

// An upload overtakes another, so the entries that are only in the journal are not the last ones.
func TestOvertakenUploadIsReportedAsLost(t *testing.T) {
	config := func(c *node.Config) {
		c.JournalCopies = 1
		c.Log.UploadInterval = time.Second
	}
	for name, before := range map[string]func(*world){"in a checkpoint": (*world).gc, "in no checkpoint": func(*world) {}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 1, config, func(w *world) {
				log := w.create("a", journalLog)
				w.append(log)
				require.NoError(w, log.WaitUploaded(w.Context(), 1))
				before(w)
				epoch, last, err := fragment.ParseChainKey(slices.Max(w.keys("chains/")))
				require.NoError(w, err)
				w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: fragment.ChainKey(epoch, last+1), Hang: true})
				beforeLoss := time.Now()
				for range 2 {
					w.append(log)
					time.Sleep(2 * time.Second)
				}
				w.loseAll()
				require.NotContains(w, w.keys("chains/"), fragment.ChainKey(epoch, last+1))
				require.Contains(w, w.keys("chains/"), fragment.ChainKey(epoch, last+2))
				_, report, err := w.recover(node.RecoverConfig{AcceptJournalLoss: true})
				require.NoError(w, err)
				require.Equal(w, []adopt.LostRange{{Name: "a", ID: log.ID(), From: 2, To: 3}, {Name: "a", ID: log.ID(), From: 4}}, report.Lost)
				require.LessOrEqual(w, report.JournalsLostSince, beforeLoss)
			})
		})
	}
}

// The checkpoint has log b on a journal chain. The bucket lacks its attach record, so it has taken no append there.
func TestLogWithoutAttachRecordLosesNothing(t *testing.T) {
	inWorld(t, 1, oneCopy, func(w *world) {
		a := w.create("a", journalLog)
		w.append(a)
		b := w.create("b", journalLog)
		stuck := w.Node(0).Faults.Add(blobtest.Fault{Kind: blobtest.Create, Prefix: "chains/", Hang: true})
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		writer, err := b.Writer(ctx)
		require.NoError(w, err)
		require.ErrorIs(w, errorOf(writer.Append(ctx, []byte("1"))), context.DeadlineExceeded)
		w.hold(b, "h", 0) // causes an interim checkpoint
		time.Sleep(3 * time.Second)
		require.Positive(w, stuck.Hits())
		w.loseAll()
		_, report, err := w.recover(node.RecoverConfig{AcceptJournalLoss: true})
		require.NoError(w, err)
		require.Equal(w, []adopt.LostRange{{Name: "a", ID: a.ID(), From: 1}}, report.Lost)
	})
}

// The chain is cut up to its end in the bucket, and the journal has one more fragment.
func TestSealFollowsTheAdoptedCuts(t *testing.T) {
	config := func(c *node.Config) {
		c.JournalCopies = 1
		c.Log.CutFragments = 1
		c.Log.UploadInterval = 3 * time.Second
	}
	inWorld(t, 1, config, func(w *world) {
		log := w.create("a", journalLog)
		w.append(log)
		w.gc()
		w.append(log)
		time.Sleep(4 * time.Second)
		w.append(log)
		journals := w.loseAll()
		preview, report, err := w.recover(node.RecoverConfig{JournalDirs: journals})
		require.NoError(w, err)
		require.EqualValues(w, 4, preview.Logs[0].Tail, "the last entry is only in the journal")
		require.EqualValues(w, 4, report.Logs[0].Tail)

		state, _, err := checkpoint.Newest(w.Context(), w.bucket())
		require.NoError(w, err)
		l, _ := state.LogByName("a")
		chain, _ := state.Chain(l.AllExtents()[0].Epoch)
		_, from, _, _, err := fragment.ParseIndexKey(chain.Seal.Index.Key)
		require.NoError(w, err)
		require.Equal(w, chain.Cuts[len(chain.Cuts)-1].To, from)
		w.recoverWhole(node.RecoverConfig{})
	})
}

func TestLostJournalsNameTheCursorsAhead(t *testing.T) {
	inWorld(t, 1, oneCopy, func(w *world) {
		input := w.create("input", wpd.LogConfig{})
		w.append(input)
		_, err := input.SetCursor(w.Context(), "idle", wpd.From(2))
		require.NoError(w, err)
		time.Sleep(2 * time.Minute)

		w.append(w.create("results", journalLog))
		acknowledged := time.Now()
		_, err = input.SetCursor(w.Context(), "worker", wpd.From(2))
		require.NoError(w, err)
		w.loseAll()

		preview, report, err := w.recover(node.RecoverConfig{AcceptJournalLoss: true})
		require.NoError(w, err)
		for _, r := range []*adopt.Report{preview, report} {
			require.True(w, slices.ContainsFunc(r.Lost, func(l adopt.LostRange) bool { return l.Name == "results" && l.From == 1 }), "%+v", r.Lost)
			require.Equal(w, []adopt.AheadPosition{{Kind: "cursor", Name: "worker", Log: "input", LogID: input.ID(), Next: 2}}, r.MayBeAhead)
			require.WithinRange(w, r.JournalsLostSince, acknowledged.Add(-time.Minute), acknowledged)
		}
	})
}
