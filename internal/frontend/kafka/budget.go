package kafka

import (
	"context"
	"sync/atomic"

	"golang.org/x/sync/semaphore"
)

// smallBytes is what a request or a response may have without a share of a budget. The limit of
// connections bounds those, so heartbeats get through while large requests wait.
const smallBytes = 32 << 10

// budget bounds the bytes that all connections hold for one purpose.
type budget struct {
	size int64
	free *semaphore.Weighted
	used atomic.Int64
}

func newBudget(size int64) *budget { return &budget{size: size, free: semaphore.NewWeighted(size)} }

// share is a part of a budget. The zero share is empty.
type share struct {
	of    *budget
	bytes int64
}

// take waits for n bytes, or for the whole budget if that is smaller.
func (b *budget) take(ctx context.Context, n int) (share, error) {
	if n <= smallBytes {
		return share{}, nil
	}
	bytes := min(int64(n), b.size)
	if b.free.Acquire(ctx, bytes) != nil {
		return share{}, context.Cause(ctx)
	}
	b.used.Add(bytes)
	return share{b, bytes}, nil
}

// release gives the share back. Idempotent.
func (s *share) release() {
	if s.bytes > 0 {
		s.of.used.Add(-s.bytes)
		s.of.free.Release(s.bytes)
		s.bytes = 0
	}
}
