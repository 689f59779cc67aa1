package inflight

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
)

// However many large holders are stuck, a small one goes on, and the total stays bounded.
func TestBudgetKeepsRoomForSmallHolders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const limit, reserve, large = 64 << 20, 8 << 20, 256 << 10
		b := NewBudget(limit, reserve)
		stopped := make(chan struct{})
		defer close(stopped)
		for id := range uint64(100) {
			go func() {
				var err error
				for err == nil {
					err = b.Acquire(t.Context(), stopped, id+1, large)
				}
				assert.ErrorIs(t, err, api.ErrClosed)
			}()
			synctest.Wait()
			require.NoError(t, b.Acquire(t.Context(), nil, 0, 4<<10))
			require.NoError(t, b.Acquire(t.Context(), nil, 0, 4<<10))
			b.Free(0, 8<<10)
		}
		require.Greater(t, b.Taken(), limit)
		require.LessOrEqual(t, b.Taken(), limit+reserve)
	})
}

func assertNoWaiterFits(t *testing.T, b *Budget) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, h := range b.holders {
		if first := h.waiters.Front(); first != nil {
			assert.Greater(t, h.need(first.Value.(*waiter).bytes), int64(b.reserve-b.lent))
		}
	}
}

// Every call is served in the end, also one above the limit, and all bytes come back.
func TestBudgetStarvesNobody(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const limit, reserve = 8000, 1000
		b := NewBudget(limit, reserve)
		busy, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range uint64(40) {
			wg.Go(func() {
				rnd := rand.New(rand.NewPCG(i, 0))
				for busy.Err() == nil {
					id, bytes := i/2, 1+rnd.IntN(1<<(i/4))
					ctx, cancel := context.WithTimeout(busy, time.Duration(rnd.IntN(20))*time.Millisecond)
					err := b.Acquire(ctx, nil, id, bytes)
					cancel()
					time.Sleep(time.Duration(1+rnd.IntN(10)) * time.Millisecond)
					if err == nil {
						b.Free(id, bytes)
						assertNoWaiterFits(t, b)
					}
				}
			})
		}
		for range 20 {
			time.Sleep(50 * time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			assert.NoError(t, b.Acquire(ctx, nil, 99, limit+1))
			cancel()
			assert.LessOrEqual(t, b.Taken(), limit+1+reserve)
			b.Free(99, limit+1)
		}
		stop()
		wg.Wait()
		require.Zero(t, b.Taken())
		require.Empty(t, b.holders)
		require.Zero(t, b.waiting.Len())
	})
}
