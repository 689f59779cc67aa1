// Package inflight limits the bytes of the batches that are on their way to a log.
package inflight

import (
	"container/list"
	"context"
	"math"
	"sync"

	"github.com/wpd-io/wpd/wal/api"
)

// ReserveShare is the usual ratio of a Budget's limit to its reserve.
const ReserveShare = 8

// holderShare is the ratio of the free reserve to what a holder may have if it is to take from it.
const holderShare = 8

// Budget limits the bytes of holders, such as logs, that may keep them for long. A fair order of the waiters is not
// enough there: while the bucket is out, no bytes come back.
//
// The bytes up to the limit are granted in the order of the calls. Beyond the limit lies a reserve for holders that have
// little. A holder takes from it while its bytes stay within an eighth of what is free there, or a half for a single
// grant. So the reserve shrinks with each holder that is stuck, but keeps room for a smaller one. Very many stuck
// holders still use it up, so independent holders have a second reserve; see SetIndependent.
//
// Without a reserve, all calls count as one holder's, and are served in order. The zero value is such a Budget with a
// limit of 0. It is safe for concurrent use.
type Budget struct {
	mu      sync.Mutex // guards what follows
	limit   int
	reserve int
	used    int       // of limit
	lent    int       // of reserve
	sole    holder    // stands for all holders if there is no reserve, which saves the map
	waiting list.List // of *waiter, oldest first
	holders map[uint64]*holder
	spare   *holder // saves an allocation for a holder that comes and goes
	needMin int64   // no holder's first waiter needs less of a free reserve; it spares grantLocked most of the waiters

	second secondReserve
}

// holder is one that has bytes, or waits for them.
type holder struct {
	used, lent int
	second     int       // of the second reserve
	waiters    list.List // its part of Budget.waiting
}

// need returns how much of the reserve must be free for h to take bytes from it.
func (h *holder) need(bytes int) int64 {
	held := int64(h.used + h.lent)
	if held == 0 {
		return 2 * int64(bytes)
	}
	return holderShare * (held + int64(bytes))
}

// waiter is a call that waits for bytes.
type waiter struct {
	bytes   int
	granted bool          // guarded by Budget.mu
	ready   chan struct{} // closed when granted

	holder             *holder
	inBudget, inHolder *list.Element
	inSecond           *list.Element // nil: its holder is not independent
}

// NewBudget returns a budget of limit bytes, with a reserve in addition.
func NewBudget(limit, reserve int) *Budget {
	b := &Budget{limit: limit, reserve: reserve}
	if reserve > 0 {
		b.holders = make(map[uint64]*holder)
	}
	return b
}

// Acquire waits until bytes are available to a holder, and takes them. One holder's calls are served in order. If ctx
// ends or stopped is closed while it waits, it takes nothing and returns ctx.Err() or api.ErrClosed.
func (b *Budget) Acquire(ctx context.Context, stopped <-chan struct{}, id uint64, bytes int) error {
	b.mu.Lock()
	h := b.holderLocked(id)
	if h.waiters.Len() == 0 && (b.takeLocked(h, bytes, b.waiting.Len() == 0) || b.takeSecondAtOnceLocked(id, h, bytes)) {
		b.mu.Unlock()
		return nil
	}
	w := &waiter{bytes: bytes, ready: make(chan struct{}), holder: h}
	w.inBudget = b.waiting.PushBack(w)
	w.inHolder = h.waiters.PushBack(w)
	b.second.place(w, b.second.independent[id])
	b.noteNeedLocked(h)
	b.mu.Unlock()
	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
		b.leave(id, w)
		return ctx.Err()
	case <-stopped:
		b.leave(id, w)
		return api.ErrClosed
	}
}

// TryAcquire takes bytes for a holder if that needs neither a wait nor the second reserve.
func (b *Budget) TryAcquire(id uint64, bytes int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	h := b.holderLocked(id)
	if h.waiters.Len() == 0 && b.takeLocked(h, bytes, b.waiting.Len() == 0) {
		return true
	}
	b.forgetIfIdleLocked(id, h)
	return false
}

// Free gives a holder's bytes back.
func (b *Budget) Free(id uint64, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.freeLocked(id, bytes)
}

// Raise makes the limit at least so many bytes.
func (b *Budget) Raise(limit int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.limit = max(b.limit, limit)
	b.grantLocked()
}

// Taken is how many bytes are taken, with those of the reserves.
func (b *Budget) Taken() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used + b.lent + b.second.used
}

// Crowded reports whether more than half of the limit is taken.
func (b *Budget) Crowded() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.used > b.limit/2
}

func (b *Budget) holderLocked(id uint64) *holder {
	if b.reserve == 0 {
		return &b.sole
	}
	h := b.holders[id]
	if h != nil {
		return h
	}
	h = b.spare
	b.spare = nil
	if h == nil {
		h = new(holder)
	}
	b.holders[id] = h
	return h
}

// takeLocked takes bytes if it can. first says that no earlier call waits. A request above the limit is granted once
// nothing else is in use, or it would wait for ever.
func (b *Budget) takeLocked(h *holder, bytes int, first bool) bool {
	if first && (b.used == 0 || b.used+bytes <= b.limit) {
		b.used += bytes
		h.used += bytes
		return true
	}
	if h.need(bytes) > int64(b.reserve-b.lent) {
		return false
	}
	b.lent += bytes
	h.lent += bytes
	return true
}

// freeLocked returns a large holder's bytes to the reserve first. Those of a small one go to the waiters first: it takes
// from the reserve again, and would otherwise keep its part of the limit for ever. For the same reason, the second
// reserve gets its bytes back last.
func (b *Budget) freeLocked(id uint64, bytes int) {
	h := b.holderLocked(id)
	second := max(0, bytes-h.used-h.lent)
	h.second -= second
	b.second.used -= second
	bytes -= second
	lent := max(0, bytes-h.used)
	if h.used+h.lent > b.reserve/holderShare {
		lent = min(bytes, h.lent)
	}
	h.lent -= lent
	b.lent -= lent
	h.used -= bytes - lent
	b.used -= bytes - lent
	b.noteNeedLocked(h)
	b.grantLocked()
	b.forgetIfIdleLocked(id, h)
}

func (b *Budget) forgetIfIdleLocked(id uint64, h *holder) {
	idle := h.used == 0 && h.lent == 0 && h.second == 0 && h.waiters.Len() == 0
	if idle && h != &b.sole {
		delete(b.holders, id)
		b.spare = h
	}
}

// noteNeedLocked must follow when a holder has another first waiter, or fewer bytes.
func (b *Budget) noteNeedLocked(h *holder) {
	if first := h.waiters.Front(); first != nil {
		b.needMin = min(b.needMin, h.need(first.Value.(*waiter).bytes))
	}
}

// grantLocked serves the waiters that fit. A grant from the second reserve may put another waiter first.
func (b *Budget) grantLocked() {
	b.grantInOrderLocked()
	for b.grantSecondLocked() {
		b.grantInOrderLocked()
	}
}

// grantInOrderLocked looks past the first waiter only while the reserve may suffice for another.
func (b *Budget) grantInOrderLocked() {
	needMin := int64(math.MaxInt64)
	for next := b.waiting.Front(); next != nil; {
		w := next.Value.(*waiter)
		first := next == b.waiting.Front()
		next = next.Next()
		if !first && int64(b.reserve-b.lent) < b.needMin {
			return
		}
		if w.inHolder != w.holder.waiters.Front() {
			continue
		}
		if !b.takeLocked(w.holder, w.bytes, first) {
			needMin = min(needMin, w.holder.need(w.bytes))
			continue
		}
		b.wakeLocked(w)
	}
	b.needMin = needMin
}

func (b *Budget) wakeLocked(w *waiter) {
	b.removeLocked(w)
	w.granted = true
	close(w.ready)
}

func (b *Budget) removeLocked(w *waiter) {
	b.waiting.Remove(w.inBudget)
	w.holder.waiters.Remove(w.inHolder)
	b.second.place(w, false)
	b.noteNeedLocked(w.holder)
}

// leave removes a waiter that gives up. If it was granted its bytes meanwhile, they are freed.
func (b *Budget) leave(id uint64, w *waiter) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if w.granted {
		b.freeLocked(id, w.bytes)
		return
	}
	b.removeLocked(w)
	b.freeLocked(id, 0) // the next one may fit where this one did not
}
