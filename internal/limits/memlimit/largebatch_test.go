package memlimit

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestOnlyWhatExpandsBeyondAnEntryIsLarge(t *testing.T) {
	batchOf := func(bytes int, codec fragment.Codec) fragment.Batch {
		var b fragment.SparseBuilder
		b.Reset(1)
		b.Add(1, 1, fragment.Entry{Data: make([]byte, bytes)})
		return b.Finish(1, 2, fragment.BatchMeta{Codec: codec})
	}
	require.True(t, IsLargeBatch(batchOf(fragment.EntryBytesMax, fragment.CodecS2)), "the entry's framing comes on top")
	require.False(t, IsLargeBatch(batchOf(fragment.EntryBytesMax, fragment.CodecNone)))
	require.False(t, IsLargeBatch(batchOf(1000, fragment.CodecS2)))
}

func TestLargeBatchesTakeTurns(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var stalled, next, third LargeBatchTurn
		waitOf := func(turn *LargeBatchTurn) time.Duration {
			began := time.Now()
			require.NoError(t, turn.Take(t.Context()))
			return time.Since(began)
		}
		require.Zero(t, waitOf(&stalled))
		require.Zero(t, waitOf(&stalled), "it does not wait for itself")
		require.Equal(t, turnMax, waitOf(&next))

		stalled.Release() // its turn is over, so this must not end that of next
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, third.Take(ctx), context.DeadlineExceeded)

		next.Release()
		require.Zero(t, waitOf(&third))
		third.Release()
	})
}
