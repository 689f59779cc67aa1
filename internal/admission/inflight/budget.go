// Package inflight limits the bytes that a client and its writers have in flight.
package inflight

import (
	"context"
	"sync"

	"github.com/wpd-io/wpd/wal/api"
)

// Budget limits the bytes in flight. It grants them in the order of the
// calls. Safe for concurrent use.
type Budget struct {
	mu      sync.Mutex // guards what follows
	limit   int
	used    int
	waiting []*waiter
}

// NewBudget returns a budget of limit bytes, of which none is taken.
func NewBudget(limit int) *Budget { return &Budget{limit: limit} }

// waiter is a call that waits for bytes.
type waiter struct {
	bytes   int
	granted bool          // guarded by Budget.mu
	ready   chan struct{} // closed when granted
}

// Acquire waits until bytes are available, and takes them. If ctx ends or stopped is closed first,
// it takes nothing and returns ctx.Err() or api.ErrClosed.
func (b *Budget) Acquire(ctx context.Context, stopped <-chan struct{}, bytes int) error {
	b.mu.Lock()
	if len(b.waiting) == 0 && b.fits(bytes) {
		b.used += bytes
		b.mu.Unlock()
		return nil
	}
	w := &waiter{bytes: bytes, ready: make(chan struct{})}
	b.waiting = append(b.waiting, w)
	b.mu.Unlock()
	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
		b.leave(w)
		return ctx.Err()
	case <-stopped:
		b.leave(w)
		return api.ErrClosed
	}
}

// Free gives bytes back.
func (b *Budget) Free(bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= bytes
	b.grantLocked()
}

// Raise makes the limit at least so many bytes.
func (b *Budget) Raise(limit int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = max(b.limit, limit)
	b.grantLocked()
}

// Taken is how many bytes are taken.
func (b *Budget) Taken() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used
}

// fits reports whether bytes can be granted now. A request above the limit is granted once nothing
// else is in use, or it would wait for ever.
func (b *Budget) fits(bytes int) bool { return b.used == 0 || b.used+bytes <= b.limit }

func (b *Budget) grantLocked() {
	for len(b.waiting) > 0 && b.fits(b.waiting[0].bytes) {
		w := b.waiting[0]
		b.used += w.bytes
		w.granted = true
		close(w.ready)
		b.waiting[0] = nil
		b.waiting = b.waiting[1:]
	}
}

// leave removes a waiter that gives up. If it was granted its bytes meanwhile, they are freed.
func (b *Budget) leave(w *waiter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if w.granted {
		b.used -= w.bytes
	}
	for i, other := range b.waiting {
		if other == w {
			b.waiting = append(b.waiting[:i:i], b.waiting[i+1:]...)
			break
		}
	}
	b.grantLocked() // the next one may fit where this one did not
}
