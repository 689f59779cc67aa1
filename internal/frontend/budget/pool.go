package budget

import (
	"cmp"
	"container/list"
	"context"
	"slices"
	"sync"
	"time"
)

const (
	// FreeBytes of each Hold are outside the pool, so that large requests cannot starve small ones.
	FreeBytes = 16 << 10

	// A client is aborted after stallLong without progress if more than half of the pool is in
	// use, and after stallShort if the pool is nearly full.
	stallLong  = 5 * time.Second
	stallShort = time.Second
	checkEvery = 100 * time.Millisecond
)

// Client is the connection that a Hold's bytes wait for. Its methods must not block.
type Client interface {
	// BlockedSince returns when the read or write in progress began; zero: there is none.
	BlockedSince() time.Time
	// Abort makes that read or write fail.
	Abort()
}

// Pool is a number of bytes that requests share. When they get short, the requests of stalled
// clients are ended. Safe for concurrent use.
type Pool struct {
	size int

	mu               sync.Mutex
	used             int
	holds            map[*Hold]struct{} // those that have bytes of the pool
	waiters          list.List          // of *waiter, oldest first
	checked, aborted time.Time
}

type waiter struct {
	hold    *Hold
	bytes   int
	granted chan struct{}
}

// NewPool returns a pool of so many bytes.
func NewPool(bytes int64) *Pool { return &Pool{size: int(bytes), holds: make(map[*Hold]struct{})} }

// Hold is the bytes of one request. Only one goroutine may use it.
type Hold struct {
	pool   *Pool
	client Client
	bytes  int // changed under pool.mu, unless it stays within FreeBytes
}

// Hold returns an empty Hold. A nil client is never aborted.
func (p *Pool) Hold(c Client) *Hold { return &Hold{pool: p, client: c} }

// charge is what a Hold of so many bytes takes of the pool. It is capped, so that a request
// that is larger than the pool can run alone.
func (p *Pool) charge(bytes int) int { return min(max(bytes-FreeBytes, 0), p.size/4*3) }

// small requests may pass the waiters, and use the last eighth of the pool.
func (p *Pool) small(n int) bool { return n <= p.size/64 }

func (p *Pool) fits(h *Hold, n int) bool {
	most := p.size
	if !p.small(h.bytes + n) {
		most -= p.size / 8
	}
	return p.used+p.charge(h.bytes+n)-p.charge(h.bytes) <= most
}

func (p *Pool) add(h *Hold, n int) {
	p.used += p.charge(h.bytes+n) - p.charge(h.bytes)
	if h.bytes += n; h.bytes > FreeBytes {
		p.holds[h] = struct{}{}
	} else {
		delete(p.holds, h)
	}
}

// Fair returns how many bytes, up to most, the Hold should have in all: a quarter of what
// others have left. A request that can choose its size so shrinks under pressure.
func (h *Hold) Fair(most int) int {
	p := h.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.abortStalled()
	return min(most, FreeBytes+(p.size-p.used+p.charge(h.bytes))/4)
}

// TryTake adds n bytes if that needs no wait.
func (h *Hold) TryTake(n int) bool { return h.tryTake(n, h.pool.size) }

// TryTakeSpare is TryTake, but leaves half of the pool free. A request that will need more
// later grows this way, and calls Take for all the rest once it fails. Requests that wait
// for each other then never hold the whole pool.
func (h *Hold) TryTakeSpare(n int) bool { return h.tryTake(n, h.pool.size/2) }

func (h *Hold) tryTake(n, usedMax int) bool {
	if h.bytes+n <= FreeBytes {
		h.bytes += n
		return true
	}
	p := h.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.abortStalled()
	ok := p.fits(h, n) && (usedMax == p.size || p.used+n <= usedMax) && (p.waiters.Len() == 0 || p.small(h.bytes+n))
	if ok {
		p.add(h, n)
	}
	return ok
}

// Take adds n bytes, and waits for them until ctx ends.
func (h *Hold) Take(ctx context.Context, n int) error {
	if h.TryTake(n) {
		return nil
	}
	p, w := h.pool, &waiter{h, n, make(chan struct{})}
	p.mu.Lock()
	queued := p.waiters.PushBack(w)
	p.grant()
	p.mu.Unlock()
	tick := time.NewTicker(stallShort / 4)
	defer tick.Stop()
	for ctx.Err() == nil {
		select {
		case <-w.granted:
			return nil
		case <-ctx.Done():
		case <-tick.C:
			p.mu.Lock()
			p.abortStalled()
			p.mu.Unlock()
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case <-w.granted:
		return nil
	default:
	}
	p.waiters.Remove(queued)
	p.grant()
	return context.Cause(ctx)
}

// Give returns n of the Hold's bytes.
func (h *Hold) Give(n int) {
	if h.bytes <= FreeBytes {
		h.bytes -= n
		return
	}
	p := h.pool
	p.mu.Lock()
	defer p.mu.Unlock()
	p.add(h, -n)
	p.grant()
}

// Release returns all bytes. The Hold can be used again.
func (h *Hold) Release() { h.Give(h.bytes) }

// grant serves the waiters in order. While clients are being aborted, the newest comes first:
// the queue is then likely full of others that will stall too.
func (p *Pool) grant() {
	for p.waiters.Len() > 0 {
		next := p.waiters.Front()
		if time.Since(p.aborted) < stallLong {
			next = p.waiters.Back()
		}
		w := next.Value.(*waiter)
		if !p.fits(w.hold, w.bytes) {
			return
		}
		p.waiters.Remove(next)
		p.add(w.hold, w.bytes)
		close(w.granted)
	}
}

// abortStalled aborts stalled clients, the largest first, until the others use half of the
// pool. While a request waits, it aborts all of them.
func (p *Pool) abortStalled() {
	goal, patience := p.size/2, stallLong
	switch {
	case p.waiters.Len() > 0:
		goal, patience = 0, stallShort
	case p.used > p.size/4*3:
		patience = stallShort
	}
	if p.used <= goal || time.Since(p.checked) < checkEvery {
		return
	}
	p.checked = time.Now()
	var stalled []*Hold
	for h := range p.holds {
		if h.client == nil {
			continue
		}
		if since := h.client.BlockedSince(); !since.IsZero() && p.checked.Sub(since) >= patience {
			stalled = append(stalled, h)
		}
	}
	slices.SortFunc(stalled, func(a, b *Hold) int { return cmp.Compare(b.bytes, a.bytes) })
	for left := p.used; left > goal && len(stalled) > 0; stalled = stalled[1:] {
		stalled[0].client.Abort()
		left, p.aborted = left-p.charge(stalled[0].bytes), p.checked
	}
}
