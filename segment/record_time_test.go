package segment

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/fairqueue"
)

// No cut is merged, and the first has a timestamp in the future.
func TestSkipEarlierBisectsTheCuts(t *testing.T) {
	const depth = 10
	const cuts = 1<<depth - 1
	s, ctx := newStore(), t.Context()
	w := create(t, s, Options{Commit: func(context.Context, fragment.Cut) error { return nil }})
	for lsn := fragment.LSN(1); lsn <= cuts; lsn++ {
		b, bound := makeBatch(1, 1, uint64(lsn), lsn, 1, 1), fragment.BoundAt(int64(lsn))
		if lsn == 1 {
			bound = fragment.BoundAt(1 << 50)
		}
		require.NoError(t, w.Reserve(ctx, fairqueue.Flow{}, b.Len()))
		_, err := w.Append(Write{State: fragment.LogState{Log: 1, Attachment: 1}, Batches: []fragment.Batch{b}, Bound: bound, Done: newAck(t)})
		require.NoError(t, err)
		require.NoError(t, w.Flush(ctx))
		require.NoError(t, w.CutNow(ctx))
	}
	require.NoError(t, w.Close(ctx))
	v, k := View{Chain: testChain, Cuts: w.Cuts()}, Stay{Log: 1, Attachment: 1, First: 1}
	require.Len(t, v.Cuts, cuts)
	skip := func(from fragment.LSN, millis int64) (_ fragment.LSN, gets int) {
		r, before := NewReader(s, NewCache(1<<20), nil), s.Count(blobtest.Read)
		defer r.Close()
		next, err := r.SkipEarlier(ctx, v, k, from, millis)
		require.NoError(t, err)
		if next <= cuts {
			rows, err := r.Rows(ctx, v, k, next, 1)
			require.NoError(t, err)
			require.GreaterOrEqual(t, rows[0].RecordTime.Millis(), millis)
		}
		return next, s.Count(blobtest.Read) - before
	}
	for _, millis := range []int64{2, 3, 500, 777, cuts, cuts + 1} {
		next, gets := skip(2, millis)
		require.Equal(t, []int{int(millis), depth}, []int{int(next), gets})
	}
	next, _ := skip(1, 500)
	require.EqualValues(t, 1, next, "the future timestamp")

	stored, err := ReadIndex(ctx, s, testChain, v.Cuts[:64])
	require.NoError(t, err)
	require.NoError(t, s.mem.Delete(ctx, v.Cuts[63].Index.Key))
	rebuilt, err := ReadIndex(ctx, s, testChain, v.Cuts[:64])
	require.NoError(t, err)
	require.Equal(t, stored, rebuilt)
}
