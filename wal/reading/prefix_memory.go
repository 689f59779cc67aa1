package reading

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/wal/api"
)

// A stream holds three kinds of memory:
//
//   - Slices. It waits for its turn if the budget is used up.
//   - The window of its scan. That gets smaller instead, because a slow reader keeps it for long.
//   - Pages, and tables with an item for each log. No budget bounds those, so package memlimit must admit them.
//
// An idle follower holds only its table of next LSNs.

const (
	// overdueAfter is how long a stream waits for memory before the node refuses new ones. A reader that has stalled gives its
	// memory back sooner.
	overdueAfter = 2 * releaseAfter
	// windowBlocksFree is the smallest window, which needs no reservation.
	windowBlocksFree = 2
	runBytes         = int64(unsafe.Sizeof(foundRun{}))
	// streamBytes is about what a stream that catches up holds outside the budget: a page with its encoding, the smallest
	// window, and the rows of a group that waits. streamLogBytes is what each of its logs adds.
	streamBytes    = 384 << 10
	streamLogBytes = 96
)

// prefixMemory bounds what the prefix streams of a node hold. Their slices and windows may take the sweep's prefetch budget
// and half of its inUseBytesMax. Safe for concurrent use.
type prefixMemory struct {
	free    *semaphore.Weighted // gives memory in the order of the requests
	half    int64               // of the budget; all windows fit into one half, and each group into the other
	overdue atomic.Int64        // streams that have been waiting for overdueAfter
	// expected is the sum of the streams' admission.expected. Package memlimit sees memory only after a garbage collection,
	// and would admit any number of streams that come at once.
	expected atomic.Int64

	mu          sync.Mutex
	windows     int64 // that have a reservation
	windowBytes int64
}

func newPrefixMemory(prefetchBytes int64) *prefixMemory {
	budget := prefetchBytes + inUseBytesMax/2
	return &prefixMemory{free: semaphore.NewWeighted(budget), half: budget / 2}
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
	return min(bytes, m.half)
}

// await waits for memory, and reserves it. Its only error is that of ctx.
func (m *prefixMemory) await(ctx context.Context, bytes int64) error {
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

// reserveWindow returns how many of the wanted blocks a window may have, and the bytes that it has reserved for them. A window
// gets at most an equal share, so that a stream that comes late does not keep the smallest.
func (m *prefixMemory) reserveWindow(wanted int) (blocks int, bytes int64) {
	const blockBytes = blockRuns * runBytes
	m.mu.Lock()
	defer m.mu.Unlock()
	share := min(m.half/(m.windows+1), m.half-m.windowBytes)
	blocks = min(wanted, int(share/blockBytes))
	bytes = int64(blocks) * blockBytes
	if blocks <= windowBlocksFree || !m.free.TryAcquire(bytes) {
		return windowBlocksFree, 0
	}
	m.windows++
	m.windowBytes += bytes
	return blocks, bytes
}

// shrinkWindow lowers a window's reservation to at most so many bytes, and returns what is left of it.
func (m *prefixMemory) shrinkWindow(reserved, most int64) int64 {
	if reserved <= most {
		return reserved
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.free.Release(reserved - most)
	m.windowBytes -= reserved - most
	if most == 0 {
		m.windows--
	}
	return most
}

// AdmitPrefixRead comes before ReadPrefix. It refuses a new stream while the memory is full, or while others wait too long.
// Errors: *api.BusyError.
func (s *Service) AdmitPrefixRead() error {
	m := s.prefixMemory
	if waiting := m.overdue.Load(); waiting > 0 {
		const what = "the node has no memory for a new reader of a prefix: %d others have been waiting for %v; " +
			"try again later, or raise memory_limit or prefetch_total"
		return &api.BusyError{What: fmt.Sprintf(what, waiting, overdueAfter), RetryAfter: time.Second}
	}
	return memlimit.Admit("new reader of a prefix", m.expected.Load()+streamBytes)
}

// admission is what one stream may hold outside the budget. It asks for each byte once.
type admission struct {
	pages      bool  // it has streamBytes
	tableBytes int64 // for its logs
	expected   int64 // what was admitted during its current scan
}

// admitPages is for a stream that has more to read than a follower at the tail. Errors: *api.BusyError.
func (m *prefixMemory) admitPages(a *admission) error {
	if a.pages {
		return nil
	}
	err := m.admit(a, "reader of a prefix that catches up", streamBytes)
	a.pages = err == nil
	return err
}

// admitLogs admits a stream's tables for so many logs. It asks only when they have grown by a quarter, so a stream is not
// ended for a few new logs. Errors: *api.BusyError.
func (m *prefixMemory) admitLogs(a *admission, logs int) error {
	more := int64(logs)*streamLogBytes - a.tableBytes
	if more <= max(a.tableBytes/4, smallBytes) {
		return nil
	}
	if err := m.admit(a, fmt.Sprintf("reader of a prefix with %d logs", logs), more); err != nil {
		return err
	}
	a.tableBytes += more
	return nil
}

func (m *prefixMemory) admit(a *admission, what string, bytes int64) error {
	if err := memlimit.Admit(what, m.expected.Add(bytes)); err != nil {
		m.expected.Add(-bytes)
		return err
	}
	a.expected += bytes
	return nil
}

// endScan leaves what a stream still holds to the measurements of package memlimit.
func (m *prefixMemory) endScan(a *admission) {
	m.expected.Add(-a.expected)
	a.expected = 0
}
