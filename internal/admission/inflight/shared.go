package inflight

import (
	"container/list"
	"context"
	"math"
	"sync"

	"github.com/wpd-io/wpd/wal/api"
)

// ReserveShare is the usual ratio of a Shared's limit to its reserve.
const ReserveShare = 8

// holderShare is the ratio of the free reserve to what a holder may have if it is to take from it.
const holderShare = 8

// Shared is a Budget for several holders, such as logs, that may keep their bytes for long. A fair order of the waiters
// would not help there: while the bucket is out, no bytes come back.
//
// The bytes up to the limit are granted in the order of the calls. Beyond the limit lies a reserve for holders that have
// little. A holder takes from it while its bytes stay within an eighth of what is free there, or a half for a single
// grant. So the reserve shrinks with each holder that is stuck, but keeps room for a smaller one. Very many stuck
// holders still use it up, so independent holders have a second reserve; see SetIndependent. It is safe for concurrent use.
type Shared struct {
	mu      sync.Mutex // guards what follows
	limit   int
	reserve int
	used    int // of limit
	lent    int // of reserve
	holders map[uint64]*holder
	spare   *holder   // saves an allocation for a holder that comes and goes
	waiting list.List // of *sharedWaiter, oldest first
	needMin int64     // no holder's first waiter needs less of a free reserve; it spares grantLocked most of the waiters

	second secondReserve
}

// holder is one that has bytes, or waits for them.
type holder struct {
	used, lent int
	second     int       // of the second reserve
	waiters    list.List // its part of Shared.waiting
}

// need returns how much of the reserve must be free for h to take bytes from it.
func (h *holder) need(bytes int) int64 {
	held := int64(h.used + h.lent)
	if held == 0 {
		return 2 * int64(bytes)
	}
	return holderShare * (held + int64(bytes))
}

type sharedWaiter struct {
	waiter
	holder             *holder
	inShared, inHolder *list.Element
	inSecond           *list.Element // nil: its holder is not independent
}

// NewShared returns a budget of limit bytes, with a reserve in addition.
func NewShared(limit, reserve int) *Shared {
	return &Shared{limit: limit, reserve: reserve, holders: make(map[uint64]*holder)}
}

// Acquire waits until bytes are available to a holder, and takes them. One holder's calls are served in order. If ctx
// ends or stopped is closed while it waits, it takes nothing and returns ctx.Err() or api.ErrClosed.
func (s *Shared) Acquire(ctx context.Context, stopped <-chan struct{}, id uint64, bytes int) error {
	s.mu.Lock()
	h := s.holderLocked(id)
	if h.waiters.Len() == 0 && (s.takeLocked(h, bytes, s.waiting.Len() == 0) || s.takeSecondAtOnceLocked(id, h, bytes)) {
		s.mu.Unlock()
		return nil
	}
	w := &sharedWaiter{waiter: waiter{bytes: bytes, ready: make(chan struct{})}, holder: h}
	w.inShared = s.waiting.PushBack(w)
	w.inHolder = h.waiters.PushBack(w)
	s.second.place(w, s.second.independent[id])
	s.noteNeedLocked(h)
	s.mu.Unlock()
	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
		s.leave(id, w)
		return ctx.Err()
	case <-stopped:
		s.leave(id, w)
		return api.ErrClosed
	}
}

// TryAcquire takes bytes for a holder if that needs neither a wait nor the second reserve.
func (s *Shared) TryAcquire(id uint64, bytes int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.holderLocked(id)
	if h.waiters.Len() == 0 && s.takeLocked(h, bytes, s.waiting.Len() == 0) {
		return true
	}
	s.forgetIfIdleLocked(id, h)
	return false
}

// Free gives a holder's bytes back.
func (s *Shared) Free(id uint64, bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.freeLocked(id, bytes)
}

// Raise makes the limit at least so many bytes.
func (s *Shared) Raise(limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit = max(s.limit, limit)
	s.grantLocked()
}

// Taken is how many bytes are taken, with those of the reserves.
func (s *Shared) Taken() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used + s.lent + s.second.used
}

// Crowded reports whether more than half of the limit is taken.
func (s *Shared) Crowded() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used > s.limit/2
}

func (s *Shared) holderLocked(id uint64) *holder {
	h := s.holders[id]
	if h != nil {
		return h
	}
	h = s.spare
	s.spare = nil
	if h == nil {
		h = new(holder)
	}
	s.holders[id] = h
	return h
}

// takeLocked takes bytes if it can. first says that no earlier call waits. As in a Budget, a request above the limit is
// granted once nothing else is in use.
func (s *Shared) takeLocked(h *holder, bytes int, first bool) bool {
	if first && (s.used == 0 || s.used+bytes <= s.limit) {
		s.used += bytes
		h.used += bytes
		return true
	}
	if h.need(bytes) > int64(s.reserve-s.lent) {
		return false
	}
	s.lent += bytes
	h.lent += bytes
	return true
}

// freeLocked returns a large holder's bytes to the reserve first. Those of a small one go to the waiters first: it takes
// from the reserve again, and would otherwise keep its part of the limit for ever. For the same reason, the second
// reserve gets its bytes back last.
func (s *Shared) freeLocked(id uint64, bytes int) {
	h := s.holderLocked(id)
	second := max(0, bytes-h.used-h.lent)
	h.second -= second
	s.second.used -= second
	bytes -= second
	lent := max(0, bytes-h.used)
	if h.used+h.lent > s.reserve/holderShare {
		lent = min(bytes, h.lent)
	}
	h.lent -= lent
	s.lent -= lent
	h.used -= bytes - lent
	s.used -= bytes - lent
	s.noteNeedLocked(h)
	s.grantLocked()
	s.forgetIfIdleLocked(id, h)
}

func (s *Shared) forgetIfIdleLocked(id uint64, h *holder) {
	if h.used == 0 && h.lent == 0 && h.second == 0 && h.waiters.Len() == 0 {
		delete(s.holders, id)
		s.spare = h
	}
}

// noteNeedLocked must follow when a holder has another first waiter, or fewer bytes.
func (s *Shared) noteNeedLocked(h *holder) {
	if first := h.waiters.Front(); first != nil {
		s.needMin = min(s.needMin, h.need(first.Value.(*sharedWaiter).bytes))
	}
}

// grantLocked serves the waiters that fit. A grant from the second reserve may put another waiter first.
func (s *Shared) grantLocked() {
	s.grantSharedLocked()
	for s.grantSecondLocked() {
		s.grantSharedLocked()
	}
}

// grantSharedLocked looks past the first waiter only while the reserve may suffice for another.
func (s *Shared) grantSharedLocked() {
	needMin := int64(math.MaxInt64)
	for next := s.waiting.Front(); next != nil; {
		w := next.Value.(*sharedWaiter)
		first := next == s.waiting.Front()
		next = next.Next()
		if !first && int64(s.reserve-s.lent) < s.needMin {
			return
		}
		if w.inHolder != w.holder.waiters.Front() {
			continue
		}
		if !s.takeLocked(w.holder, w.bytes, first) {
			needMin = min(needMin, w.holder.need(w.bytes))
			continue
		}
		s.wakeLocked(w)
	}
	s.needMin = needMin
}

func (s *Shared) wakeLocked(w *sharedWaiter) {
	s.removeLocked(w)
	w.granted = true
	close(w.ready)
}

func (s *Shared) removeLocked(w *sharedWaiter) {
	s.waiting.Remove(w.inShared)
	w.holder.waiters.Remove(w.inHolder)
	s.second.place(w, false)
	s.noteNeedLocked(w.holder)
}

// leave removes a waiter that gives up. If it was granted its bytes meanwhile, they are freed.
func (s *Shared) leave(id uint64, w *sharedWaiter) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.granted {
		s.freeLocked(id, w.bytes)
		return
	}
	s.removeLocked(w)
	s.freeLocked(id, 0) // the next one may fit where this one did not
}
