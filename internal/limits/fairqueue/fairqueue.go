// Package fairqueue limits the use of a resource, and serves those that wait for it fairly: first among tenants, and
// then among the flows of a tenant. A flow that asks for little therefore passes the backlog of one that asks for much.
//
// Both levels use self-clocked fair queueing (Golestani, 1994). Each request gets a tag, which is the amount that its
// flow will have been granted with it, and the smallest tag goes first. Nothing is kept for a flow that does not wait.
//
// Equal flows have equal tags, so by that rule alone a small request would wait for a whole round of them. Each grant
// therefore leaves a credit of one flow's share of its amount, with which smaller requests go before the clock.
package fairqueue

import (
	"container/heap"
	"context"
	"slices"
	"sync"
)

// Flow says on whose behalf a request is made. The requests of one flow are granted in the order of their calls.
type Flow struct {
	Tenant string // for example a token, as auth.From(ctx).Tenant() names it
	ID     uint64 // within the tenant, for example a log
	// Yield, if above 1, gives the tenant only one part in so many of what another tenant gets. All flows of a tenant
	// must have the same.
	Yield int64
}

// Queue is a limit on an amount in use, such as bytes or slots. An amount above the limit is granted when nothing else
// is in use. Safe for concurrent use.
type Queue struct {
	mu      sync.Mutex
	limit   int64
	used    int64
	waiting int64     // the sum of the waiters' amounts
	tenants []*tenant // those with waiters, in the order of their arrival
	clock   clock     // of the tenants' tags
	calls   uint64    // numbers the waiters
}

type tenant struct {
	name    string
	yield   int64
	start   int64 // on the queue's clock; its tag is start plus the cost of its first waiter
	clock   clock // of its flows' tags
	waiters waiters
	flows   map[uint64]*flow // those with waiters
}

// clock is the virtual time of one level.
type clock struct {
	now    int64 // the highest tag that was granted
	credit int64
}

// start returns the time from which a newcomer's request counts.
func (c *clock) start(cost int64) int64 {
	if cost >= c.credit {
		return c.now
	}
	start := c.now - c.credit
	c.credit -= cost
	return start
}

// advance records a grant to one of so many that wait.
func (c *clock) advance(tag, cost int64, waiting int) {
	if tag >= c.now {
		c.now = tag
		c.credit = cost / int64(waiting+1)
	}
}

type flow struct {
	lastTag int64
	waiters int
}

type waiter struct {
	tenant  *tenant
	flow    uint64
	amount  int64
	tag     int64
	call    uint64
	index   int           // in tenant.waiters; -1 once it is granted
	granted chan struct{} // closed under Queue.mu
}

// New returns a queue of which nothing is in use.
func New(limit int64) *Queue { return &Queue{limit: limit} }

// TryAcquire takes an amount if it is free and nobody waits. It reports whether it did.
func (q *Queue) TryAcquire(amount int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.tryLocked(amount)
}

func (q *Queue) tryLocked(amount int64) bool {
	if len(q.tenants) > 0 || !q.fitsLocked(amount) {
		return false
	}
	q.used += amount
	return true
}

// Acquire waits for the flow's turn, and takes an amount. If ctx ends first, it takes nothing and returns the
// context's cause.
func (q *Queue) Acquire(ctx context.Context, f Flow, amount int64) error {
	q.mu.Lock()
	if q.tryLocked(amount) {
		q.mu.Unlock()
		return nil
	}
	w := q.enqueueLocked(f, amount)
	q.grantLocked()
	q.mu.Unlock()

	select {
	case <-w.granted:
		return nil
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if w.index < 0 {
		return nil
	}
	q.removeLocked(w)
	q.grantLocked() // the next waiter may fit where this one did not
	return context.Cause(ctx)
}

// Take takes an amount at once, even beyond the limit. It is for work that was admitted in another way.
func (q *Queue) Take(amount int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.used += amount
}

// Release gives an amount back.
func (q *Queue) Release(amount int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.used -= amount
	q.grantLocked()
}

// SetLimit changes the limit. What is in use stays in use.
func (q *Queue) SetLimit(limit int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.limit = limit
	q.grantLocked()
}

// Usage returns the amount in use, and the amount that callers wait for.
func (q *Queue) Usage() (used, waiting int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.used, q.waiting
}

func (q *Queue) fitsLocked(amount int64) bool { return q.used == 0 || q.used+amount <= q.limit }

func (q *Queue) enqueueLocked(f Flow, amount int64) *waiter {
	t := q.tenantLocked(f, amount)
	own := t.flows[f.ID]
	if own == nil {
		own = &flow{lastTag: t.clock.start(amount)}
		t.flows[f.ID] = own
	}
	own.lastTag += amount
	own.waiters++
	q.calls++
	q.waiting += amount
	w := &waiter{tenant: t, flow: f.ID, amount: amount, tag: own.lastTag, call: q.calls, granted: make(chan struct{})}
	heap.Push(&t.waiters, w)
	return w
}

func (q *Queue) tenantLocked(f Flow, amount int64) *tenant {
	for _, t := range q.tenants {
		if t.name == f.Tenant {
			return t
		}
	}
	t := &tenant{name: f.Tenant, yield: max(f.Yield, 1), flows: make(map[uint64]*flow)}
	t.start = q.clock.start(amount * t.yield)
	q.tenants = append(q.tenants, t)
	return t
}

func (q *Queue) removeLocked(w *waiter) {
	t := w.tenant
	heap.Remove(&t.waiters, w.index)
	q.waiting -= w.amount
	own := t.flows[w.flow]
	own.waiters--
	if own.waiters == 0 {
		delete(t.flows, w.flow)
	}
	if len(t.waiters) == 0 {
		q.tenants = slices.DeleteFunc(q.tenants, func(other *tenant) bool { return other == t })
	}
}

// grantLocked serves waiters until the next one does not fit. No later one passes it, or large amounts would starve.
func (q *Queue) grantLocked() {
	for len(q.tenants) > 0 {
		t := q.nextTenantLocked()
		w := t.waiters[0]
		if !q.fitsLocked(w.amount) {
			return
		}
		t.start = t.tag()
		t.clock.advance(w.tag, w.amount, len(t.flows))
		q.clock.advance(t.start, w.amount*t.yield, len(q.tenants))
		q.removeLocked(w)
		q.used += w.amount
		close(w.granted)
	}
}

func (q *Queue) nextTenantLocked() *tenant {
	next := q.tenants[0]
	for _, t := range q.tenants[1:] {
		if t.tag() < next.tag() {
			next = t
		}
	}
	return next
}

func (t *tenant) tag() int64 { return t.start + t.waiters[0].amount*t.yield }

// waiters is a heap with the smallest tag first.
type waiters []*waiter

func (h waiters) Len() int { return len(h) }

func (h waiters) Less(i, j int) bool {
	if h[i].tag != h[j].tag {
		return h[i].tag < h[j].tag
	}
	return h[i].call < h[j].call
}

func (h waiters) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index = i
	h[j].index = j
}

func (h *waiters) Push(x any) {
	w := x.(*waiter)
	w.index = len(*h)
	*h = append(*h, w)
}

func (h *waiters) Pop() any {
	last := len(*h) - 1
	w := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	w.index = -1
	return w
}
