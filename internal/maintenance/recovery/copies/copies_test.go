package copies_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
)

func TestHoldersCoverEachIntactEntryOnce(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Seal()
		w.CompactAll()
		pack := w.packKey()
		holders := func(wanted ...copies.Entries) []copies.Holder {
			found, err := copies.Holders(t.Context(), w.Store, cluster, wanted)
			require.NoError(t, err)
			return found
		}
		require.Equal(t, []copies.Holder{w.holder(pack, 1, 5)}, holders(w.entries(1, 9)))
		require.Equal(t, []copies.Holder{w.holder(pack, 3, 5), w.holder(pack, 1, 4)}, holders(w.entries(3, 5), w.entries(1, 4)))

		w.damageEntry(w.Mem, pack, 3)
		lose(t, w.Mem, fragmentKey(4))
		require.Equal(t, []copies.Holder{w.holder(pack, 1, 3), w.holder(fragmentKey(3), 3, 4), w.holder(pack, 4, 5)}, holders(w.entries(1, 5)))

		w.damageEntry(w.Mem, fragmentKey(3), 3)
		all := backup.EntriesOf(epoch, w.log, 1, fragment.Row{First: 1, Count: 4})
		intact, err := copies.CountIntact(t.Context(), w.Store, cluster, []backup.LostEntries{all})
		require.NoError(t, err)
		require.EqualValues(t, 3, intact)
	})
}

func TestHoldersDoNotOverlap(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Append(w.log, 1, 20)
		w.Append(w.log, 1, 20)
		w.Flush()
		w.Seal()
		w.batches, _, _ = w.Read(w.log)
		w.CompactAll()
		w.damageEntry(w.Mem, w.packKey(), 6)
		found, err := copies.Holders(t.Context(), w.Store, cluster, []copies.Entries{w.entries(1, 7)})
		require.NoError(t, err)
		require.Equal(t, []copies.Holder{w.holder(w.packKey(), 1, 6), w.holder(fragmentKey(5), 6, 7)}, found, "both have LSN 5")
	})
}

func TestFindOffersOnlyIntactCopies(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.backUp()
		w.damageEntry(w.backupMem, fragmentKey(2), 2)
		w.backupMem.Put(fragmentKey(3), object(t, w.Mem, fragmentKey(1))) // intact, but misplaced
		keys := []string{fragment.ClusterKey, fragmentKey(2), fragmentKey(3), fragmentKey(4), fragmentKey(5)}
		found, err := w.openBackup().Find(t.Context(), copies.Lost{Keys: keys, Entries: []copies.Entries{w.entries(2, 6)}})
		require.NoError(t, err)
		require.Equal(t, []string{fragment.ClusterKey, fragmentKey(4)}, found.Keys)
		require.Equal(t, []copies.Holder{w.holder(fragmentKey(4), 4, 5)}, found.Holders)
	})
}

func TestOpenRefusesAnotherHistory(t *testing.T) {
	rewrite := func(w *world, n uint64, change func(*fragment.Head, *fragment.Directory)) {
		opening, err := fragment.Decode(object(w.t, w.Mem, fragmentKey(0)))
		require.NoError(w.t, err)
		change(&opening.Head, opening.Directory)
		var data []byte
		for _, part := range fragment.Encode(opening.Head, opening.Directory).Parts {
			data = append(data, part...)
		}
		w.Mem.Put(fragmentKey(n), data)
	}
	for _, c := range []struct {
		name, reason string
		change       func(*world)
	}{
		{"a clone has opened the chain", "another start of a node", func(w *world) {
			rewrite(w, 0, func(h *fragment.Head, _ *fragment.Directory) { h.Nonce[0]++ })
		}},
		{"the chain is sealed before the backup's end", "has sealed that chain", func(w *world) {
			lose(w.t, w.Mem, fragmentKey(6))
			rewrite(w, 5, func(h *fragment.Head, d *fragment.Directory) {
				h.Kind = fragment.KindSeal
				h.N = 5
				*d = fragment.Directory{Seal: &fragment.Seal{Node: "n2-a", Boot: 1}}
			})
		}},
		{"a later incarnation shares no chain", "no chain shows", func(w *world) {
			w.LoseAll(fragment.ChainsPrefix())
			w.Mem.Put(fragment.IncarnationKey(2), []byte("{}"))
		}},
		{"the bucket is a backup", "is a backup itself", func(w *world) { w.Store = w.backup }},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(t *testing.T, w *world) {
				w.Fragments(2, 20, w.log)
				w.backUp()
				w.openBackup()
				_, err := copies.Open(t.Context(), w.backup, w.Store, fragment.ClusterID{2})
				require.ErrorIs(t, err, copies.ErrOtherHistory, "another cluster")

				c.change(w)
				_, err = copies.Open(t.Context(), w.backup, w.Store, cluster)
				require.ErrorIs(t, err, copies.ErrOtherHistory)
				require.ErrorContains(t, err, c.reason)
			})
		})
	}
}

// readAll returns the first LSN of each batch that a Reader yields.
func (w *world) readAll(r *copies.Reader, x copies.Entries) (lsns []fragment.LSN, _ error) {
	for b, err := range r.Batches(w.t.Context(), x) {
		if err != nil {
			return nil, err
		}
		require.Equal(w.t, w.batches[b.From()-1].Bytes(), b.Bytes())
		lsns = append(lsns, b.From())
	}
	return lsns, nil
}

func TestReaderRebuildsAChainInMemory(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Seal()
		w.CompactAll()
		lose(t, w.Mem, w.packKey(), fragmentKey(2))
		before := w.Mem.Keys("")
		r := copies.NewReader(w.Store, cluster, w.CopyState())

		rule := w.Faults.Add(blobtest.Fault{Before: blobtest.ErrFault})
		_, err := w.readAll(r, w.entries(1, 5))
		require.ErrorIs(t, err, blobtest.ErrFault, "an outage is no loss")
		rule.Remove()

		lsns, err := w.readAll(r, w.entries(1, 4))
		require.NoError(t, err)
		require.Equal(t, []fragment.LSN{1, 3}, lsns)

		taken, rest, err := r.Split(t.Context(), []copies.Holder{w.holder("key", 1, 5)})
		require.NoError(t, err)
		require.Equal(t, []copies.Holder{w.holder("key", 1, 2), w.holder("key", 3, 5)}, taken)
		require.Equal(t, []copies.Holder{w.holder("key", 2, 3)}, rest)

		end, found, err := r.End(t.Context(), epoch, w.log)
		require.NoError(t, err)
		require.True(t, found)
		require.EqualValues(t, 5, end.End)
		require.False(t, end.Unproven)
		require.Equal(t, before, w.Mem.Keys(""))
	})
}

func TestReaderReportsAnUnprovenEnd(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Seal()
		w.CompactAll()
		w.DeleteGarbage()
		pack := w.packKey()
		data := object(t, w.Mem, pack)
		w.LoseAll(fragment.IndexPrefix(epoch), fragment.PacksPrefix())
		w.Mem.Put(pack, data)

		end, found, err := copies.NewReader(w.Store, cluster, w.CopyState()).End(t.Context(), epoch, w.log)
		require.NoError(t, err)
		require.True(t, found)
		require.EqualValues(t, 5, end.End)
		require.True(t, end.Unproven, "a later pack may be lost with the indexes")
		require.True(t, end.ProducersLost)
	})
}
