package e2e

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/streams"
)

const trashWindow = 24 * time.Hour

// trashAfterCycle runs a cycle that keeps the trash, and returns the names of the items.
func (w *retentionWorld) trashAfterCycle() (names []string) {
	w.t.Helper()
	_, err := w.Client().RunGC(w.t.Context())
	require.NoError(w.t, err)
	for item, err := range w.Client().Trash(w.t.Context(), "") {
		require.NoError(w.t, err)
		names = append(names, item.Name)
	}
	return names
}

func (w *retentionWorld) writeAndDelete(name string) {
	write(w.t, create(w.t, w.Client(), name, wpd.LogConfig{}), 1, 10)
	require.NoError(w.t, w.Client().Delete(w.t.Context(), name))
}

func (w *retentionWorld) requireRestores(name string, entries int) {
	w.t.Helper()
	_, err := w.Client().RestoreTrash(w.t.Context(), wpd.TrashRestore{Name: name, As: name + "-before"})
	require.NoError(w.t, err)
	w.trashAfterCycle()
	read := 0
	for _, err := range w.log(name+"-before").Read(w.t.Context(), wpd.From(1)) {
		require.NoError(w.t, err)
		read++
	}
	require.Equal(w.t, entries, read)
}

func TestClockAYearAheadDestroysNothing(t *testing.T) {
	at := clocks(t)
	at(0, func(w *retentionWorld) {
		write(w.t, create(w.t, w.Client(), "limited", wpd.LogConfig{RetentionAge: 30 * 24 * time.Hour}), 3, 10)
		w.writeAndDelete("deleted")
		c := streams.Creation{Name: "stream", Attributes: streams.Attributes{TTL: new(int64(3600))}, EntryBytesMax: 1 << 10}
		_, err := w.Node.Logs().Streams().Create(w.t.Context(), c)
		require.NoError(w.t, err)
		write(w.t, w.log("stream"), 2, 10)
	})
	all := []string{"deleted", "stream", "limited"}
	at(year, func(w *retentionWorld) {
		_, err := w.Node.Logs().Streams().Do(w.t.Context(), streams.Request{Log: w.log("stream").ID()})
		require.ErrorIs(w.t, err, wpd.ErrDeleted)
		require.Equal(w.t, all, w.trashAfterCycle())
		requireFirst(w.t, w.log("limited"), 4)
	})
	at(year+time.Hour, func(w *retentionWorld) { require.Equal(w.t, all, w.trashAfterCycle()) })
	at(2*time.Hour, func(w *retentionWorld) {
		require.Equal(w.t, all, w.trashAfterCycle())
		w.requireRestores("limited", 3)
		w.requireRestores("stream", 2)
		w.requireRestores("deleted", 1)
	})
}

func TestTrashEmptiesAfterAClockWasAhead(t *testing.T) {
	at := clocks(t)
	at(0, func(w *retentionWorld) {
		write(w.t, create(w.t, w.Client(), "limited", wpd.LogConfig{RetentionAge: time.Hour}), 3, 10)
		w.writeAndDelete("deleted")
	})
	at(year, func(w *retentionWorld) { require.Len(w.t, w.trashAfterCycle(), 2) })
	at(time.Hour, func(w *retentionWorld) {
		require.Len(w.t, w.trashAfterCycle(), 2)
		time.Sleep(trashWindow + time.Minute)
		require.Empty(w.t, w.trashAfterCycle())
	})
}

func TestGapsPutOffAPurgeOnce(t *testing.T) {
	at := clocks(t)
	at(0, func(w *retentionWorld) { w.writeAndDelete("first") })
	at(7*trashWindow, func(w *retentionWorld) {
		require.Equal(w.t, []string{"first"}, w.trashAfterCycle())
		time.Sleep(time.Minute)
		w.writeAndDelete("second")
	})
	at(14*trashWindow, func(w *retentionWorld) { require.Equal(w.t, []string{"second"}, w.trashAfterCycle()) })
	at(15*trashWindow+time.Minute, func(w *retentionWorld) { require.Empty(w.t, w.trashAfterCycle()) })
}

func TestRetentionIsFinalWithoutAGap(t *testing.T) {
	at := clocks(t)
	at(0, func(w *retentionWorld) {
		write(w.t, create(w.t, w.Client(), "limited", wpd.LogConfig{RetentionAge: time.Hour}), 3, 10)
		w.trashAfterCycle()
	})
	at(24*time.Hour, func(w *retentionWorld) {
		require.Empty(w.t, w.trashAfterCycle())
		requireFirst(w.t, w.log("limited"), 4)
	})
}
