package listenerbudget

import (
	"cmp"
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// FreeBytes of each Hold are outside the pool, so that large requests cannot starve small ones.
	// The listener's limit of connections or requests bounds their sum.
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

// Policy says what a Pool counts, and which request it serves first.
type Policy int

const (
	// Exact counts every byte, and serves the requests of one rank in the order of their arrival.
	Exact Policy = iota
	// InOrder is Exact, except that FreeBytes of each Hold are outside the pool.
	InOrder
	// SmallFirst also leaves FreeBytes outside. A small request may pass the waiters, and only small
	// ones may use the last eighth of the pool. No Hold takes more than three quarters of it.
	SmallFirst
)

// Pool is a number of bytes, or of slots, that requests share. When they get short, the requests of stalled
// clients are ended. No Owner gets all of them. Safe for concurrent use.
type Pool struct {
	policy    Policy
	size      int
	free      int // bytes of each Hold that are outside the pool
	chargeMax int // the most that one Hold takes of the pool
	reserve   int // see Reserving

	mu      sync.Mutex
	used    atomic.Int64       // changed under mu
	holds   map[*Hold]struct{} // those that have a client, and bytes of the pool
	tenants tally
	flows   tally
	waiters [ranks]list.List // of *waiter, oldest first; a waiter's rank may have changed since it was queued
	waiting int              // in all of waiters
	waits   uint64           // numbers the waiters
	passing passing
	waited  time.Time // when the last wait ended
	checked time.Time // when abortStalled last looked at the clients
	aborted time.Time // when it last aborted one
}

type waiter struct {
	hold    *Hold
	bytes   int
	granted chan struct{}
	number  uint64
	rank    rank          // under which it is queued
	queued  *list.Element // nil once it has left
}

// NewPool returns a pool of so many bytes.
func NewPool(bytes int64, policy Policy) *Pool {
	p := &Pool{
		policy: policy, size: int(bytes), chargeMax: int(bytes), reserve: int(bytes / 8),
		holds: make(map[*Hold]struct{}), tenants: make(tally), flows: make(tally),
	}
	if policy != Exact {
		p.free = FreeBytes
	}
	if policy == SmallFirst {
		p.chargeMax = p.size / 4 * 3
	}
	return p
}

// Size returns the bytes that the pool was made with.
func (p *Pool) Size() int { return p.size }

// Used returns the bytes that all Holds have of the pool. It takes no lock.
func (p *Pool) Used() int { return int(p.used.Load()) }

// Crowded reports whether more than half of the pool is in use. It takes no lock.
func (p *Pool) Crowded() bool { return p.Used() > p.size/2 }

// Contended reports whether a request waits for bytes, or has waited within the last period.
func (p *Pool) Contended(period time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waiting > 0 || time.Since(p.waited) < period
}

// Hold is the bytes of one request. Only one goroutine at a time may use it. It must not be copied
// while it has bytes.
type Hold struct {
	pool   *Pool
	client Client
	owner  Owner
	owned  bool
	round  uint64 // passing.round when it began to take from the pool
	bytes  int    // changed under pool.mu, unless it stays within pool.free
}

// Hold returns an empty Hold. A nil client is never aborted.
func (p *Pool) Hold(c Client) *Hold { return &Hold{pool: p, client: c} }

// HoldValue is Hold(nil) for the field of a struct, which saves an allocation.
func (p *Pool) HoldValue() Hold { return Hold{pool: p} }

// Bytes returns all bytes of the Hold, including those outside the pool.
func (h *Hold) Bytes() int { return h.bytes }

// Charged reports whether the Hold has bytes of the pool, which other requests may need.
func (h *Hold) Charged() bool { return h.pool.charge(h.bytes) > 0 }

// charge is what a Hold of so many bytes takes of the pool. It is capped, so that a request
// that is larger than the pool can run alone.
func (p *Pool) charge(bytes int) int { return min(max(bytes-p.free, 0), p.chargeMax) }

// growth is by how much the charge of h changes with n more bytes.
func (p *Pool) growth(h *Hold, n int) int { return p.charge(h.bytes+n) - p.charge(h.bytes) }

// small reports whether SmallFirst prefers a Hold of so many bytes.
func (p *Pool) small(bytes int) bool { return bytes <= p.size/64 }

// fits reports whether the pool has room for n more bytes of h.
func (p *Pool) fits(h *Hold, n int) bool { return p.Used() <= p.usedMax(h, n) }

// usedMax returns the most that may be in use if h is to get n more bytes.
func (p *Pool) usedMax(h *Hold, n int) int {
	leaves := halfReserves[p.rankOf(h, n)] * p.reserve / 2
	if p.policy == SmallFirst && !p.small(h.bytes+n) {
		leaves = max(leaves, p.size/8)
	}
	return p.size - leaves - p.growth(h, n)
}

// admits reports whether h gets n more bytes without joining the waiters.
func (p *Pool) admits(h *Hold, n int) bool {
	next, nextRank := p.nextWaiter()
	first := next == nil || p.rankOf(h, n) < nextRank
	if p.policy == SmallFirst {
		return p.fits(h, n) && (first || p.small(h.bytes+n))
	}
	if p.growth(h, n) == 0 {
		return true
	}
	// The cap on the charge is for one large item, not for a request that could stop adding more.
	outgrowsPool := h.bytes > 0 && h.bytes+n > p.size
	return first && !outgrowsPool && p.fits(h, n)
}

func (p *Pool) add(h *Hold, n int) {
	growth := p.growth(h, n)
	p.used.Add(int64(growth))
	p.passing.count(h, growth)
	h.bytes += n
	if h.owned {
		p.tenants.add(h.owner.tenant(), growth)
		p.flows.add(h.owner, growth)
	}
	if h.client == nil {
		return
	}
	if h.bytes > p.free {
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
	return min(most, p.free+(p.size-p.Used()+p.charge(h.bytes))/4)
}

// TryTake adds n bytes if that needs no wait.
func (h *Hold) TryTake(n int) bool { return h.tryTake(n, false) }

// TryTakeSpare is TryTake, but leaves half of the pool free. A request that will need more
// later grows this way, and calls Take for all the rest once it fails. Requests that wait
// for each other then never hold the whole pool.
func (h *Hold) TryTakeSpare(n int) bool { return h.tryTake(n, true) }

func (h *Hold) tryTake(n int, leaveHalf bool) bool {
	p := h.pool
	if h.bytes+n <= p.free {
		h.bytes += n
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.abortStalled()
	if leaveHalf && p.Used()+n > p.size/2 {
		return false
	}
	if !p.admits(h, n) {
		return false
	}
	p.add(h, n)
	return true
}

// Take adds n bytes, and waits for them until ctx ends. It then returns the context's cause.
func (h *Hold) Take(ctx context.Context, n int) error {
	if h.TryTake(n) {
		return nil
	}
	p := h.pool
	p.mu.Lock()
	p.waits++
	w := &waiter{hold: h, bytes: n, granted: make(chan struct{}), number: p.waits}
	p.enqueue(w, p.rankOf(h, n))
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
			p.reconsider(w)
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
	p.dequeue(w)
	p.grant()
	return context.Cause(ctx)
}

// reconsider moves a waiter whose rank has fallen out from behind the heavier ones, and serves those that fit.
func (p *Pool) reconsider(w *waiter) {
	if w.queued == nil {
		return
	}
	if present := p.rankOf(w.hold, w.bytes); present < w.rank {
		p.dequeue(w)
		p.enqueue(w, present)
	}
	p.grant()
}

// Give returns n of the Hold's bytes.
func (h *Hold) Give(n int) {
	p := h.pool
	if h.bytes <= p.free {
		h.bytes -= n
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.add(h, -n)
	p.grant()
}

// Shrink returns what the Hold has beyond n bytes.
func (h *Hold) Shrink(n int) {
	if h.bytes > n {
		h.Give(h.bytes - n)
	}
}

// Release returns all bytes. The Hold can be used again.
func (h *Hold) Release() { h.Give(h.bytes) }

// grant serves waiters until the next one does not fit.
func (p *Pool) grant() {
	for {
		w, _ := p.nextWaiter()
		if w == nil || !p.fits(w.hold, w.bytes) {
			return
		}
		p.dequeue(w)
		p.add(w.hold, w.bytes)
		close(w.granted)
	}
}

// nextWaiter returns the oldest waiter of the lowest rank, and that rank; nil if none waits. While clients are being
// aborted, the newest comes first: the queue is then likely full of others that will stall too.
// A large request whose turn has come goes before the small ones.
func (p *Pool) nextWaiter() (next *waiter, lowest rank) {
	if p.waiting == 0 {
		return nil, 0
	}
	newestFirst := time.Since(p.aborted) < stallLong
	lowest = ranks
	var large *waiter
	for queue := range ranks {
		w, r := p.headOf(queue, newestFirst)
		if large == nil && r == rankHeavyTenant {
			large = w
		}
		if w == nil || r > lowest {
			continue
		}
		if r < lowest || (w.number > next.number) == newestFirst {
			next, lowest = w, r
		}
	}
	if large != nil && p.hasTurn(large) && lowest != rankLight {
		return large, rankSmall
	}
	return next, lowest
}

// headOf returns the first waiter of a rank's queue, and its present rank. It moves those whose rank has risen to
// that rank's queue, so that they block no others.
func (p *Pool) headOf(queue rank, newestFirst bool) (*waiter, rank) {
	for waiters := &p.waiters[queue]; waiters.Len() > 0; {
		head := waiters.Front()
		if newestFirst {
			head = waiters.Back()
		}
		w := head.Value.(*waiter)
		present := p.rankOf(w.hold, w.bytes)
		if present <= queue {
			return w, present
		}
		p.dequeue(w)
		p.enqueue(w, present)
	}
	return nil, 0
}

// enqueue puts w into the queue of a rank, at the place of its age.
func (p *Pool) enqueue(w *waiter, r rank) {
	w.rank = r
	waiters := &p.waiters[r]
	older := waiters.Back()
	for older != nil && older.Value.(*waiter).number > w.number {
		older = older.Prev()
	}
	if older == nil {
		w.queued = waiters.PushFront(w)
	} else {
		w.queued = waiters.InsertAfter(w, older)
	}
	p.waiting++
}

func (p *Pool) dequeue(w *waiter) {
	p.waiters[w.rank].Remove(w.queued)
	w.queued = nil
	p.waiting--
	p.waited = time.Now()
}

// abortStalled aborts stalled clients, the largest first, until the others use half of the
// pool. While a request waits, it aborts all of them.
func (p *Pool) abortStalled() {
	goal, patience := p.size/2, stallLong
	switch {
	case p.waiting > 0:
		goal, patience = 0, stallShort
	case p.Used() > p.size/4*3:
		patience = stallShort
	}
	if p.Used() <= goal || time.Since(p.checked) < checkEvery {
		return
	}
	p.checked = time.Now()
	var stalled []*Hold
	for h := range p.holds {
		if since := h.client.BlockedSince(); !since.IsZero() && p.checked.Sub(since) >= patience {
			stalled = append(stalled, h)
		}
	}
	slices.SortFunc(stalled, func(a, b *Hold) int { return cmp.Compare(b.bytes, a.bytes) })
	for left := p.Used(); left > goal && len(stalled) > 0; stalled = stalled[1:] {
		stalled[0].client.Abort()
		left -= p.charge(stalled[0].bytes)
		p.aborted = p.checked
	}
}
