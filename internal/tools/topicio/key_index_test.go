package topicio_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/api"
)

// Of four partitions, murmur2 chooses number 3 for abc, and number 2 for foobar.
var abc, foobar = []byte("abc"), []byte("foobar")

func value(key []byte) fragment.Entry {
	return fragment.Entry{Headers: []fragment.Header{fragment.KeyHeader(key)}, Data: []byte("v")}
}

func tombstone(key []byte) fragment.Entry {
	return fragment.Entry{Headers: []fragment.Header{fragment.KeyHeader(key), fragment.TombstoneHeader()}}
}

func TestKeyIndexFindsValuesInOtherPartitions(t *testing.T) {
	inWorld(t, 4, func(w *world) {
		w.store(0, value(abc), fragment.Entry{})
		w.store(1, value(abc), tombstone(abc))
		w.store(2, value(foobar), tombstone(abc), value(abc))
		w.store(3, value(abc))
		x := topicio.NewKeyIndex(w.open(), topicio.Murmur2)
		require.NoError(w, x.Update(w.Context()))
		require.NoError(w, x.Incomplete())
		require.Empty(w, x.Remove(foobar))
		require.Equal(w, []int{0, 2}, x.Remove(abc))

		w.store(1, value(abc))
		require.NoError(w, x.Update(w.Context()))
		require.Equal(w, []int{1}, x.Remove(abc), "it has forgotten the others, and reads only new records")
	})
}

func TestKeyIndexGoesOnAfterATrim(t *testing.T) {
	inWorld(t, 4, func(w *world) {
		x := topicio.NewKeyIndex(w.open(), topicio.Murmur2)
		require.NoError(w, x.Update(w.Context()))
		w.store(0, value(foobar), value(abc))
		w.change(0, func(l *fakeLog) { l.first = 2 })
		require.NoError(w, x.Update(w.Context()))
		require.Empty(w, x.Remove(foobar))
		require.Equal(w, []int{0}, x.Remove(abc))
	})
}

func TestPartitionThatCannotBeSearchedMayHoldAnyKey(t *testing.T) {
	for why, spoil := range map[string]func(w *world){
		"not allowed": func(w *world) { w.partitions[2].err = api.ErrNotAllowed },
		"are lost":    func(w *world) { w.partitions[2].lost = api.DataLossError{From: 1, To: 2} },
		"too many":    func(w *world) { w.store(2, value(nil)) },
	} {
		inWorld(t, 4, func(w *world) {
			w.store(2, value(abc), tombstone(abc), value([]byte("21")))
			w.store(0, value(foobar))
			x := topicio.NewKeyIndex(w.open(), topicio.Murmur2)
			x.LimitKeys(1)
			spoil(w)
			require.NoError(w, x.Update(w.Context()))
			require.ErrorContains(w, x.Incomplete(), why)
			require.Equal(w, []int{2}, x.Remove(abc))
			require.Equal(w, []int{0}, x.Remove(foobar), "the key's own partition is not another")
		})
	}
}

func TestKeyIndexGivesUpAtAnOpenTransaction(t *testing.T) {
	inWorld(t, 4, func(w *world) {
		w.store(0, value(abc))
		w.change(0, func(l *fakeLog) { l.unstable = 1 })
		x := topicio.NewKeyIndex(w.open(), topicio.Murmur2)
		x.Patience = time.Minute
		began := time.Now()
		require.ErrorIs(w, x.Update(w.Context()), wpd.ErrUnavailable)
		require.Equal(w, time.Minute, time.Since(began))

		w.change(0, func(l *fakeLog) { l.unstable = 0 })
		require.NoError(w, x.Update(w.Context()))
		require.Equal(w, []int{0}, x.Remove(abc))
	})
}
