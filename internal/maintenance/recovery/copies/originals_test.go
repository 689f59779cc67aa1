package copies_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/visibility"
)

func (w *world) record() *fsm.Log {
	l, _ := w.CopyState().Log(w.log)
	return l
}

// clean replaces the log's entries before an LSN by a base. The base's block and its directory take the next two fragments.
func (w *world) clean(to fragment.LSN) *fragment.Base {
	config := fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault, Attributes: visibility.WithEarlierBase("", w.record().Base)}
	id := w.Must(fsm.NewCreateInternalLog(fsm.BaseName(w.log, uint64(to)), config, 1)).Log.ID
	w.Must(fsm.NewAttach(id, epoch, 1, 0, false))
	w.Fragments(2, 20, id)
	w.Cut()
	b := fragment.Base{Log: id, Directory: 2, Tail: 3, From: 1, Start: 1, To: to}
	return w.Must(fsm.NewSetBase(w.record(), b)).Log.Base
}

func (w *world) findOriginals(damaged *fragment.Base, backup segment.Store) []copies.Undo {
	undos, err := copies.NewOriginals(w.CopyState(), []fragment.LogID{damaged.Log}).Find(w.t.Context(), w.Store, backup)
	require.NoError(w.t, err)
	return undos
}

func (w *world) onlyUndo(damaged *fragment.Base, backup segment.Store) copies.Undo {
	undos := w.findOriginals(damaged, backup)
	require.Len(w.t, undos, 1)
	return undos[0]
}

func TestOriginalsComeFromTheBucketAndThenTheBackup(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.backUp()
		base := w.clean(4)
		u := w.onlyUndo(base, nil)
		require.Nil(t, u.Log.Base)
		require.EqualValues(t, 1, u.Log.First)
		require.Equal(t, base, u.Damaged)
		require.Equal(t, []copies.Entries{w.entries(1, 4)}, u.Entries)
		require.Equal(t, []string{fragmentKey(1), fragmentKey(2), fragmentKey(3)}, u.InBucket)

		lose(t, w.Mem, fragmentKey(2))
		require.Empty(t, w.findOriginals(base, nil), "an original is intact nowhere")

		u = w.onlyUndo(base, w.backup)
		require.Equal(t, []string{fragmentKey(1), fragmentKey(3)}, u.InBucket)
		require.Equal(t, []string{fragmentKey(2)}, u.InBackup)
		require.Empty(t, u.Lost)
	})
}

func TestOriginalsIncludeTheEarlierBase(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		earlier := w.clean(3)
		base := w.clean(5)
		u := w.onlyUndo(base, nil)
		require.Equal(t, earlier, u.Log.Base)
		require.EqualValues(t, 3, u.Log.First)
		require.Equal(t, earlier.Log, u.Earlier.ID, "the second cleaning has deleted its record")
		require.Equal(t, []string{fragmentKey(3), fragmentKey(4), fragmentKey(5), fragmentKey(6)}, u.InBucket)

		lose(t, w.Mem, fragmentKey(6))
		u = w.onlyUndo(base, nil)
		require.Nil(t, u.Log.Base, "the earlier base is damaged too, but its originals are left")
		require.Equal(t, []copies.Entries{w.entries(1, 5)}, u.Entries)
	})
}

func TestIncompleteOriginalsReplaceOnlyABaseWithoutBlocks(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.backUp()
		base := w.clean(4)
		lose(t, w.Mem, fragmentKey(1), fragmentKey(2), fragmentKey(6))
		lose(t, w.backupMem, fragmentKey(2))
		require.Empty(t, w.findOriginals(base, w.backup), "its block may have the lost entry")

		lose(t, w.Mem, fragmentKey(5))
		require.Equal(t, []fsm.Range{{From: 2, To: 3}}, w.onlyUndo(base, w.backup).Lost)
	})
}

func TestIntactRunHasEntriesFromBeforeACleaning(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		w.backUp()
		w.clean(4)
		lose(t, w.backupMem, fragmentKey(2))
		run, err := copies.OpenIntactRun(t.Context(), w.backup)
		require.NoError(t, err)
		for lsn, want := range map[fragment.LSN]string{1: w.record().Name, 2: ""} {
			name, err := run.Restorable(t.Context(), w.record(), []fsm.Range{{From: lsn, To: lsn + 1}})
			require.NoError(t, err)
			require.Equal(t, want, name)
		}
	})
}
