package segment

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
)

func TestTallyFindsTheRowsBetweenTwoObjects(t *testing.T) {
	const objects = 600
	rnd := rand.New(rand.NewPCG(1, 2))
	tally := newTally(1)
	for n := uint64(1); n < objects; n++ {
		for _, log := range rnd.Perm(50)[:rnd.IntN(20)] {
			tally.addRow(stay{log: fragment.LogID(log), attachment: 1}, fragment.Row{N: n})
		}
		tally.to = n + 1
	}
	require.Greater(t, tally.recent.from, uint64(1), "the older rows need the other way")
	require.LessOrEqual(t, len(tally.recent.rows), 2*recentRowsMin)
	for from := uint64(1); from <= objects; from++ {
		to := from + rnd.Uint64N(9)
		var want []fragment.IndexLog
		for k, rows := range tally.rows {
			l := fragment.IndexLog{Log: k.log, Attachment: k.attachment}
			for _, row := range rows {
				if from <= row.N && row.N < to {
					l.Rows = append(l.Rows, row)
				}
			}
			if len(l.Rows) > 0 {
				want = append(want, l)
			}
		}
		require.ElementsMatch(t, want, tally.between(from, to), "objects [%d, %d)", from, to)
	}
}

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
		r.ScanSlices(t.Context(), testChain.Epoch, []*SliceRead{x})
		require.NoError(t, x.Err)
		require.True(t, x.Row.Fits(x.Slice.Batches))
	}
	require.Equal(t, before+1, b.Count(blobtest.Any))
}
