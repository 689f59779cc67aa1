package copies_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
)

func (w *world) planRepair() *copies.Repair {
	r, err := w.openBackup().NewRepair(w.t.Context())
	require.NoError(w.t, err)
	require.NoError(w.t, r.AddChains(w.t.Context(), w.CopyState(), nil))
	return r
}

func TestRepairTakesWhatTheBucketHasLost(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.Fragments(1, 20, w.log)
		w.backUp()
		require.Empty(t, w.planRepair().Keys())

		intact := w.Mem.Clone()
		index := w.Chain().Cuts[0].Index.Key
		w.damageEntry(w.Mem, fragmentKey(2), 2)
		lose(t, w.Mem, fragmentKey(0), fragmentKey(5), fragment.ClusterKey, index)
		damaged := w.Mem.Keys("")
		lost := []string{fragmentKey(0), fragmentKey(2), fragmentKey(5), fragment.ClusterKey, index}
		r := w.planRepair()
		require.Equal(t, lost, r.Keys())
		require.Equal(t, damaged, w.Mem.Keys(""), "a plan writes nothing")

		requireShowsIntact := func() {
			var listed []string
			for key, err := range r.List(t.Context(), "", "") {
				require.NoError(t, err)
				data, _, err := r.ReadRange(t.Context(), key, 0, fragment.ObjectBytesMax)
				require.NoError(t, err)
				require.Equal(t, object(t, intact, key), data, key)
				listed = append(listed, key)
			}
			require.Equal(t, intact.Keys(""), listed)
		}
		requireShowsIntact()

		copied, err := r.Run(t.Context(), w.Store, nil)
		require.NoError(t, err)
		require.EqualValues(t, len(lost), copied.Objects)
		require.Empty(t, r.Keys())
		lose(t, w.backupMem, lost...)
		requireShowsIntact()

		require.NoError(t, r.Create(t.Context(), "new", []byte("data")))
		require.Equal(t, []byte("data"), object(t, w.Mem, "new"), "a recovery writes through its repair")
	})
}

func TestRepairTakesTheInputOfALostPack(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.backUp()
		w.Trim(w.log, 3)
		w.Seal()
		w.CompactAll()
		w.DeleteGarbage()
		lose(t, w.Mem, w.packKey())
		require.Equal(t, []string{fragmentKey(3), fragmentKey(4)}, w.planRepair().Keys(), "no log needs the trimmed entries")
	})
}

func TestRepairFailsIfTheBackupLosesAnObject(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.backUp()
		w.damageEntry(w.Mem, fragmentKey(2), 2)
		damaged := object(t, w.Mem, fragmentKey(2))
		r := w.planRepair()
		lose(t, w.backupMem, fragmentKey(2))
		_, err := r.Run(t.Context(), w.Store, nil)
		require.ErrorContains(t, err, "has left the backup")
		require.Equal(t, []string{fragmentKey(2)}, r.Keys())
		require.Equal(t, damaged, object(t, w.Mem, fragmentKey(2)))
	})
}

func TestTakeReplacesAnObjectOnlyByAnIntactOne(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.backUp()
		want := w.Mem.Clone()
		w.damageEntry(w.Mem, fragmentKey(1), 1)
		w.damageEntry(w.backupMem, fragmentKey(2), 2)
		w.damageEntry(w.backupMem, fragmentKey(3), 3)
		lose(t, w.Mem, fragmentKey(3))
		want.Put(fragmentKey(3), object(t, w.backupMem, fragmentKey(3))) // its other slices may be intact

		keys := []string{fragmentKey(1), fragmentKey(2), fragmentKey(3)}
		require.NoError(t, copies.Take(t.Context(), w.backup, w.Store, cluster, keys))
		for _, key := range keys {
			require.Equal(t, object(t, want, key), object(t, w.Mem, key), key)
		}
	})
}
