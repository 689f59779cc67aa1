package inflight

import "container/list"

// independentMax bounds the independent holders that a Budget remembers.
const independentMax = 1 << 16

// secondReserve is the part of a Budget that only independent holders use. It is as large as the first reserve, and is
// granted in the order of the calls. A larger request is granted once it is unused.
type secondReserve struct {
	used        int
	independent map[uint64]bool
	waiting     list.List // the part of Budget.waiting whose holders are independent
}

// place adds a waiter to those of the second reserve, or removes it.
func (r *secondReserve) place(w *waiter, waits bool) {
	switch {
	case waits && w.inSecond == nil:
		w.inSecond = r.waiting.PushBack(w)
	case !waits && w.inSecond != nil:
		r.waiting.Remove(w.inSecond)
		w.inSecond = nil
	}
}

// SetIndependent says whether a holder gives its bytes back even while the others are stuck, as a journal log does in an
// outage of the bucket. It also applies to the calls that wait. With very many such holders a Budget forgets them, so
// the caller should repeat it, for example at each acknowledgement.
func (b *Budget) SetIndependent(id uint64, independent bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	r := &b.second
	if r.independent[id] == independent {
		return
	}
	switch {
	case !independent:
		delete(r.independent, id)
	case r.independent == nil || len(r.independent) >= independentMax:
		r.independent = map[uint64]bool{id: true}
	default:
		r.independent[id] = true
	}
	if h := b.holders[id]; h != nil {
		for e := h.waiters.Front(); e != nil; e = e.Next() {
			r.place(e.Value.(*waiter), independent)
		}
		b.grantLocked()
	}
}

func (b *Budget) takeSecondAtOnceLocked(id uint64, h *holder, bytes int) bool {
	return b.second.independent[id] && b.second.waiting.Len() == 0 && b.takeSecondLocked(h, bytes)
}

func (b *Budget) takeSecondLocked(h *holder, bytes int) bool {
	if b.second.used > 0 && b.second.used+bytes > b.reserve {
		return false
	}
	b.second.used += bytes
	h.second += bytes
	return true
}

// grantSecondLocked serves the first waiter of the second reserve, and reports whether it did.
func (b *Budget) grantSecondLocked() bool {
	first := b.second.waiting.Front()
	if first == nil {
		return false
	}
	w := first.Value.(*waiter)
	if !b.takeSecondLocked(w.holder, w.bytes) {
		return false
	}
	b.wakeLocked(w)
	return true
}
