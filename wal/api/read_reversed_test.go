package api

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
)

func TestReversedDecodesLongBatchesInParts(t *testing.T) {
	const count = 3 * reversedMax
	var builder fragment.SparseBuilder
	builder.Reset(1)
	for i := range fragment.LSN(count) {
		builder.Add(2*i+1, 1, fragment.Entry{Data: []byte{byte(i)}})
	}
	entries, err := builder.Finish(7, 2*count+1, fragment.BatchMeta{}).Entries()
	require.NoError(t, err)
	var r Reversed
	for _, x := range [][2]fragment.LSN{{1, 2*count + 1}, {1, 2 * reversedMax}, {1, 2*reversedMax + 1}, {100, 2*count - 100}, {2, 3}} {
		var want, got []fragment.LSN
		for lsn := x[1] - 1; lsn >= x[0]; lsn-- {
			if lsn%2 == 1 {
				want = append(want, lsn)
			}
		}
		_, err := r.Reset(entries, x[0], x[1])
		require.NoError(t, err)
		for m := r.Last(); m != nil; m = r.Last() {
			got = append(got, m.LSN)
			r.Drop()
		}
		require.Equal(t, want, got, x)
		require.LessOrEqual(t, len(r.decoded), reversedMax)
	}
}
