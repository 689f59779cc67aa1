package reading

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
)

// overdueAfter is how long a stream waits for memory before the node refuses new ones. A reader that has stalled gives its
// memory back sooner.
const overdueAfter = 2 * releaseAfter

// prefixMemory bounds the slices that the prefix streams of a node hold. Those count in the sweep's budget, of which they
// may take the prefetch and half of the rest. Streams get memory in the order in which they ask. Safe for concurrent use.
type prefixMemory struct {
	bytesMax int64
	free     *semaphore.Weighted
	overdue  atomic.Int64 // streams that have been waiting for overdueAfter
}

func newPrefixMemory(prefetchBytes int64) *prefixMemory {
	bytesMax := prefetchBytes + inUseBytesMax/2
	return &prefixMemory{bytesMax: bytesMax, free: semaphore.NewWeighted(bytesMax)}
}

// costOf returns what a group must reserve. Followers must not wait behind readers that catch up. So a small group is free,
// and so are the slices at the tail of a chain, which all followers share.
func (m *prefixMemory) costOf(g *group) int64 {
	bytes := g.bytes
	for _, p := range g.parts {
		for _, x := range p.slices {
			if x.chain.view.AtTail(x.Row) {
				bytes -= int64(x.Row.Length)
			}
		}
	}
	if bytes <= smallBytes {
		return 0
	}
	return min(bytes, m.bytesMax)
}

func (m *prefixMemory) tryReserve(bytes int64) bool { return bytes == 0 || m.free.TryAcquire(bytes) }

// reserve waits for memory. Its only error is that of ctx.
func (m *prefixMemory) reserve(ctx context.Context, bytes int64) error {
	timer := time.AfterFunc(overdueAfter, func() { m.overdue.Add(1) })
	err := m.free.Acquire(ctx, bytes)
	if !timer.Stop() {
		m.overdue.Add(-1)
	}
	return err
}

func (m *prefixMemory) release(bytes int64) {
	if bytes > 0 {
		m.free.Release(bytes)
	}
}
