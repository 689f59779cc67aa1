package segment

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestScanReadsASmallFragmentOnce(t *testing.T) {
	logs := []fragment.LogID{1, 2, 3, 4, 5, 6}
	b := build(t, 1, Options{}, func(int) []fragment.LogID { return logs })
	v := b.sealed()
	r := NewReader(b.store, NewCache(16<<20), nil)
	var reads []*SliceRead
	for _, log := range logs {
		rows, err := r.Rows(t.Context(), v, stayOf(log), 1, 1)
		require.NoError(t, err)
		reads = append(reads, &SliceRead{Stay: stayOf(log), Row: rows[0]})
	}
	before := b.Count(blobtest.Any)
	for _, x := range reads {
		r.ScanSlices(t.Context(), testChain.Epoch, []*SliceRead{x}, true)
		require.NoError(t, x.Err)
		require.True(t, x.Row.Fits(x.Slice.Batches))
	}
	require.Equal(t, before+1, b.Count(blobtest.Any))
}

// packWorld has a chain of fragments with the logs 1 to 6, and a copy of each fragment that stands for a pack.
type packWorld struct {
	*built
	t      *testing.T
	reader *Reader
	rows   map[fragment.LogID][]fragment.Row // in the packs
}

func newPackWorld(t *testing.T, packs int, cacheBytes int64) *packWorld {
	logs := []fragment.LogID{1, 2, 3, 4, 5, 6}
	b := build(t, packs, Options{}, func(int) []fragment.LogID { return logs })
	w := &packWorld{built: b, t: t, reader: NewReader(b.store, NewCache(cacheBytes), nil), rows: map[fragment.LogID][]fragment.Row{}}
	t.Cleanup(w.reader.Close)
	index, err := w.reader.Final(t.Context(), b.sealed())
	require.NoError(t, err)
	for _, l := range index.Logs {
		for _, row := range l.Rows {
			data, _ := b.mem.Object(chainKey(row.N))
			row.Job = fragment.Job{Incarnation: 1, Index: 1}
			b.mem.Put(row.Object().Key(testChain.Epoch), data)
			w.rows[l.Log] = append(w.rows[l.Log], row)
		}
	}
	return w
}

func (w *packWorld) scan(pack int, logs ...fragment.LogID) {
	var reads []*SliceRead
	for _, log := range logs {
		reads = append(reads, &SliceRead{Stay: stayOf(log), Row: w.rows[log][pack]})
	}
	w.reader.ScanSlices(w.t.Context(), testChain.Epoch, reads, true)
	for _, x := range reads {
		assert.NoError(w.t, x.Err)
		assert.True(w.t, x.Row.Fits(x.Slice.Batches))
	}
}

func TestScanTakesItsSlicesFromARequestUnderWay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		w := newPackWorld(t, 1, 1<<20)
		w.Hook(func(context.Context, blobtest.Op) error {
			time.Sleep(time.Second)
			return nil
		})
		before := w.Count(blobtest.Read)
		var earlier sync.WaitGroup
		earlier.Go(func() { w.scan(0, 1, 2, 3, 4) })
		synctest.Wait()
		w.scan(0, 2, 3)
		earlier.Wait()
		require.Equal(t, before+1, w.Count(blobtest.Read))
		require.Empty(t, w.reader.spans.byPack)
	})
}

// The slices that the scan must leave are not even protected.
func TestScanTakesASixthOfAFullCache(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const packs, others = 100, 30
		w := newPackWorld(t, packs, 120<<10)
		readOthers := func() (gets int) {
			before := w.Count(blobtest.Read)
			for _, row := range w.rows[1][:others] {
				_, err := w.reader.Slice(t.Context(), testChain.Epoch, stayOf(1), row)
				require.NoError(t, err)
			}
			return w.Count(blobtest.Read) - before
		}
		require.Equal(t, others, readOthers())
		for pack := range packs {
			w.scan(pack, 2, 3, 4, 5, 6)
		}
		require.Zero(t, readOthers())

		before := w.Count(blobtest.Read)
		w.scan(packs-1, 2, 3)
		require.Equal(t, before, w.Count(blobtest.Read), "the newest slices of the scan are kept")
		w.scan(0, 2, 3)
		require.Equal(t, before+1, w.Count(blobtest.Read), "and the oldest are not")
	})
}
