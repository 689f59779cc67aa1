package inflight

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestIndependentHolderPassesAnyNumberOfStuckOnes(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const stuck, journal = 300, 1000
		b := NewBudget(8000, 1000)
		acquire := func(id uint64, bytes int) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			return b.Acquire(ctx, nil, id, bytes)
		}
		require.NoError(t, acquire(0, 8000))
		for id := range uint64(stuck) {
			_ = acquire(id, 10) // the later ones find the reserve used up
		}
		taken := b.Taken()
		require.False(t, b.TryAcquire(journal, 300))
		require.NotContains(t, b.holders, uint64(journal))
		require.ErrorIs(t, acquire(journal, 300), context.DeadlineExceeded)

		result := make(chan error)
		go func() { result <- acquire(journal, 300) }()
		synctest.Wait()
		b.SetIndependent(journal, true)
		require.NoError(t, <-result, "a call that was waiting")
		require.False(t, b.TryAcquire(journal, 700), "it leaves the second reserve alone")
		require.NoError(t, acquire(journal, 700))
		require.ErrorIs(t, acquire(journal, 300), context.DeadlineExceeded, "the second reserve is bounded")

		go func() { result <- acquire(journal, 5000) }()
		synctest.Wait()
		b.Free(journal, 1000)
		require.NoError(t, <-result, "alone, a request may be larger")
		b.Free(journal, 5000)
		require.Equal(t, taken, b.Taken())

		b.SetIndependent(journal, false)
		require.ErrorIs(t, acquire(journal, 300), context.DeadlineExceeded)
	})
}
