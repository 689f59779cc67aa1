package listenerbudget

import (
	"math"
	"time"
)

// passing keeps small requests from starving a large one. They pass the first waiter of rankHeavyTenant until only
// their own bytes keep it out. Then it has its turn, and they wait. Its age would not do as the sign: in an outage, the
// bytes that keep it out do not come back, however long the small ones wait.
type passing struct {
	waiter uint64    // the number of the one that is passed
	round  uint64    // rises when the count begins anew
	bytes  int       // of the Holds that began to take in this round
	lowest int       // the least that was in use during the turn
	fell   time.Time // when that was reached
}

// count must precede each change of a Hold's bytes.
func (s *passing) count(h *Hold, growth int) {
	if !h.Charged() {
		h.round = s.round
	}
	if h.round == s.round {
		s.bytes += growth
	}
}

func (s *passing) begin(w *waiter) {
	*s = passing{waiter: w.number, round: s.round + 1, lowest: math.MaxInt}
}

// hasTurn reports whether small requests must wait for w. The turn ends if the pool stops draining.
func (p *Pool) hasTurn(w *waiter) bool {
	s := &p.passing
	if s.waiter != w.number {
		s.begin(w)
	}
	earlier := p.Used() - s.bytes
	if earlier > max(p.usedMax(w.hold, w.bytes), p.charge(w.hold.bytes)) {
		return false
	}
	if p.Used() < s.lowest {
		s.lowest = p.Used()
		s.fell = time.Now()
	}
	if time.Since(s.fell) >= stallShort {
		s.begin(w)
		return false
	}
	return true
}
