package e2e

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/dev/testenv"
	"github.com/wpd-io/wpd/internal/tools/restore"
	"github.com/wpd-io/wpd/testcluster"
	"github.com/wpd-io/wpd/wal/offline"
)

// TestReadersAgree reads random histories through a node, offline and by a restore. All three must get the same
// entries and the same losses, and those must fit a model.
func TestReadersAgree(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Pick(testenv.Scale[uint64](1, 2), 24) {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			inRestoreWorld(t, 1, func(w *restoreWorld) {
				h := newHistory(w, seed)
				h.run(80)
				w.Log(h.occurred)
				w.backUp(0)
				require.Zero(w, h.compareReaders("whole"))
				h.loseObject()
				require.NotZero(w, h.compareReaders("damaged"))
			}, testcluster.WithEncryption(), testcluster.WithSeed(seed+1))
		})
	}
}

// readResult is what a reader got of a log.
type readResult struct {
	entries []readEntry
	lost    []wpd.LSN // one by one, because readers may split a loss differently
}

type readEntry struct {
	lsn           wpd.LSN
	micros        int64
	headers, data string
}

// take adds an entry or a loss, and returns any other error.
func (r *readResult) take(e wpd.Entry, err error) error {
	if loss, isLoss := errors.AsType[*wpd.DataLossError](err); isLoss {
		return r.lose(loss.From, loss.To)
	}
	r.entries = append(r.entries, readEntry{e.LSN, e.Time.UnixMicro(), fmt.Sprintf("%q", e.Headers), string(e.Data)})
	return err
}

func (r *readResult) lose(from, to wpd.LSN) error {
	if to <= from || to-from > 10_000 {
		return fmt.Errorf("the loss [%d, %d) has no known end", from, to)
	}
	for lsn := from; lsn < to; lsn++ {
		r.lost = append(r.lost, lsn)
	}
	return nil
}

func (h *history) readOnNode(name string) (r readResult) {
	// It ends before an open transaction, as a read of the bucket does.
	for e, err := range h.log(name).Read(h.Context(), wpd.Earliest, wpd.AllowIncomplete(), wpd.AllowStale()) {
		require.NoError(h, r.take(e, err), name)
	}
	return r
}

func (h *history) readOffline(b *offline.Bucket, name string) (r readResult) {
	for e, err := range b.Read(h.Context(), value(b.Find(name)), offline.ReadOptions{}) {
		require.NoError(h, r.take(wpd.Entry{LSN: e.LSN, Time: e.Time, Headers: e.Headers, Data: e.Data}, err), name)
	}
	return r
}

func (h *history) readRestored(name, as string) readResult {
	report := h.restore(restore.Config{Name: name, As: as, Keys: h.keys(), SkipLost: true})
	r := h.readOnNode(as)
	require.Len(h, report.Lost, report.LostTotal, "the report lists all losses")
	for _, loss := range report.Lost {
		require.NoError(h, r.lose(loss.First, loss.End), name)
	}
	return r
}

// compareReaders compares the node with both readers of the last backup, and returns how many LSNs are lost.
// It aborts the open transactions, as a restore does.
func (h *history) compareReaders(phase string) (lost int) {
	bucket := value(offline.Open(h.Context(), blobstore.New(keepOpen{h.copied}, blobstore.Options{}), offline.Options{Keys: h.keys()}))
	for _, l := range h.logs {
		want := h.readOnNode(l.name)
		h.requireFitsModel(l, want)
		require.Equal(h, want, h.readOffline(bucket, l.name), "%s, offline: %s", phase, l.name)
	}
	for _, p := range h.producers {
		h.end(p, false)
	}
	for _, l := range h.logs {
		want := h.readOnNode(l.name)
		h.requireFitsModel(l, want)
		require.Equal(h, want, h.readRestored(l.name, phase+"-"+l.name), "%s, restored: %s", phase, l.name)
		lost += len(want.lost)
	}
	return lost
}

// requireFitsModel checks that a read got only visible entries, and all of them that are not lost or replaced.
func (h *history) requireFitsModel(l *modelLog, r readResult) {
	cleanedTo := h.info(l.name).Cleaning.To
	visible, got := l.visible(), r.entries
	for i, e := range visible {
		if len(got) > 0 && got[0].lsn == e.lsn {
			require.Equal(h, e.data, got[0].data, "LSN %d of %s", e.lsn, l.name)
			got = got[1:]
			continue
		}
		replaced := slices.ContainsFunc(visible[i+1:], func(later modelEntry) bool { return later.key == e.key && later.lsn < cleanedTo })
		require.True(h, replaced || slices.Contains(r.lost, e.lsn), "LSN %d of %s is missing", e.lsn, l.name)
	}
	require.Empty(h, got, "entries of %s that are not visible", l.name)
}

// loseObject makes a backup, and takes one fragment with entries that are still read out of it and out of the bucket.
func (h *history) loseObject() {
	// New transactions are in fragments and not in packs, and their fork needs their markers.
	source := h.logs[0]
	for _, p := range h.producers {
		h.produce(p, source)
	}
	for i, p := range h.producers {
		h.end(p, i == 0)
	}
	h.appendBatch(source)
	h.fork(source)
	h.restart(false) // the seal tells where the logs end
	h.backUp(0)
	fragments := h.fragments(source.name)
	key := fragments[len(fragments)-1-h.rand.IntN(5)]
	require.True(h, h.copied.Lose(key))
	require.NoError(h, h.Store.Delete(h.Context(), key))
	h.restart(false) // the node's cache has the fragment
}
