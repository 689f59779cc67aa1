package segment

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
)

// TestRowsAroundLostIndexes: each compacted cut holds one LSN, and every subset of their
// indexes is lost in turn. The other cuts stay readable, and a lost row ends at the next one
// that is. Where no readable index follows, the lookup fails.
func TestRowsAroundLostIndexes(t *testing.T) {
	const count = 6
	k := Stay{Log: 1, Attachment: 1, First: 1}
	for lost := range 1 << count {
		isLost := func(n uint64) bool { return lost>>(n-1)&1 == 1 }
		mem := blobtest.NewMem()
		v := View{Chain: testChain}
		for n := uint64(1); n <= count; n++ {
			b := slices.Concat(encodeIndex(testChain, &fragment.Index{
				From: n, To: n + 1, Compacted: true,
				Objects: []fragment.IndexObject{{ID: fragment.ObjectID{N: n}, Bytes: 100}},
				Logs:    []fragment.IndexLog{{Log: 1, Attachment: 1, Rows: []fragment.Row{{N: n, Offset: fragment.HeadLen, Length: 100, First: fragment.LSN(n), Count: 1}}}},
				States:  []fragment.LogState{{Log: 1, Attachment: 1, End: fragment.LSN(n + 1)}},
			}).Parts...)
			keys := fragment.CompactedIndexKeys(testChain.Epoch, fragment.Job{Incarnation: 1, Index: n})
			v.Cuts = append(v.Cuts, fragment.Cut{From: n, To: n + 1, Index: fragment.IndexRef{Key: keys[0], Size: uint64(len(b)), Checksum: fragment.Checksum(b)}})
			if !isLost(n) {
				mem.Put(keys[n%2], b)
			}
		}
		r := NewReader(blobstore.New(mem, blobstore.Options{}), nil, nil)
		for n := uint64(1); n <= count; n++ {
			end := n
			for isLost(end) {
				end++
			}
			rows, err := r.Rows(t.Context(), v, k, fragment.LSN(n), 1)
			if end > count {
				require.ErrorIs(t, err, fragment.ErrCorrupt)
				continue
			}
			require.NoError(t, err)
			require.Len(t, rows, 1)
			require.Equal(t, isLost(n), rows[0].Lost, "lost %b, LSN %d", lost, n)
			require.Equal(t, [2]fragment.LSN{fragment.LSN(n), fragment.LSN(max(end, n+1))}, [2]fragment.LSN{rows[0].First, rows[0].End()})
		}
		r.Close()
	}
}

// TestWriterAdoptsCompactedCuts: a compacted cut replaces the writer's own, also one that the
// writer merged, and a merge that is taken in late does not bring the old ones back.
func TestWriterAdoptsCompactedCuts(t *testing.T) {
	plain := func(from, to uint64) fragment.Cut {
		return fragment.Cut{From: from, To: to, Index: fragment.IndexRef{Key: fragment.IndexKey(1, from, to, 0)}}
	}
	compacted := fragment.Cut{From: 1, To: 4, Index: fragment.IndexRef{Key: fragment.CompactedIndexKeys(1, fragment.Job{Incarnation: 1, Index: 9})[0]}}
	var w Writer
	w.segment.cuts, w.segment.ranks = []fragment.Cut{plain(1, 3), plain(3, 4), plain(4, 5)}, []uint8{1, 0, 0}
	w.Compacted([]fragment.Cut{compacted, plain(4, 5), plain(5, 6)})
	w.segment.replace(plain(1, 4), rankNext)
	require.Equal(t, []fragment.Cut{compacted, plain(4, 5)}, w.Cuts())
	require.Equal(t, []uint8{rankFull, 0}, w.segment.ranks)

	require.Equal(t, []fragment.Cut{compacted, plain(4, 5)}, extend([]fragment.Cut{compacted}, []fragment.Cut{plain(1, 3), plain(3, 4), plain(4, 5)}))
	require.Equal(t, []fragment.Cut{plain(1, 2), plain(2, 5)}, extend([]fragment.Cut{plain(1, 2), plain(2, 3)}, []fragment.Cut{plain(1, 2), plain(2, 5)}))
}
