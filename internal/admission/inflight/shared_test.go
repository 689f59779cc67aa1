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
func TestSharedKeepsRoomForSmallHolders(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const limit, reserve, large = 64 << 20, 8 << 20, 256 << 10
		s := NewShared(limit, reserve)
		stopped := make(chan struct{})
		defer close(stopped)
		for id := range uint64(100) {
			go func() {
				var err error
				for err == nil {
					err = s.Acquire(t.Context(), stopped, id+1, large)
				}
				assert.ErrorIs(t, err, api.ErrClosed)
			}()
			synctest.Wait()
			require.NoError(t, s.Acquire(t.Context(), nil, 0, 4<<10))
			require.NoError(t, s.Acquire(t.Context(), nil, 0, 4<<10))
			s.Free(0, 8<<10)
		}
		require.Greater(t, s.Taken(), limit)
		require.LessOrEqual(t, s.Taken(), limit+reserve)
	})
}

func assertNoWaiterFits(t *testing.T, s *Shared) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, h := range s.holders {
		if first := h.waiters.Front(); first != nil {
			assert.Greater(t, h.need(first.Value.(*sharedWaiter).bytes), int64(s.reserve-s.lent))
		}
	}
}

// Every call is served in the end, also one above the limit, and all bytes come back.
func TestSharedStarvesNobody(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const limit, reserve = 8000, 1000
		s := NewShared(limit, reserve)
		busy, stop := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for i := range uint64(40) {
			wg.Go(func() {
				rnd := rand.New(rand.NewPCG(i, 0))
				for busy.Err() == nil {
					id, bytes := i/2, 1+rnd.IntN(1<<(i/4))
					ctx, cancel := context.WithTimeout(busy, time.Duration(rnd.IntN(20))*time.Millisecond)
					err := s.Acquire(ctx, nil, id, bytes)
					cancel()
					time.Sleep(time.Duration(1+rnd.IntN(10)) * time.Millisecond)
					if err == nil {
						s.Free(id, bytes)
						assertNoWaiterFits(t, s)
					}
				}
			})
		}
		for range 20 {
			time.Sleep(50 * time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			assert.NoError(t, s.Acquire(ctx, nil, 99, limit+1))
			cancel()
			assert.LessOrEqual(t, s.Taken(), limit+1+reserve)
			s.Free(99, limit+1)
		}
		stop()
		wg.Wait()
		require.Zero(t, s.Taken())
		require.Empty(t, s.holders)
		require.Zero(t, s.waiting.Len())
	})
}
