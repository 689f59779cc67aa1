// Package requestbudget prices a node's requests to the bucket, and keeps them within a budget. It has the list prices of
// object stores, and the flag --prices that overrides them. It says when requests cost more than users expect, and
// forecasts latency and cost for the ready budgets.
package requestbudget

import (
	"sync"
	"time"
)

const (
	// BudgetMin is the smallest budget, in dollars a month. It buys a create every 1.6 s, so that
	// appends which wait for it are not taken for stalled.
	BudgetMin = 10
	// BudgetMax buys more creates than a node can make.
	BudgetMax = 1_000_000

	// readsPerCreate is what compaction and collection later spend on a small fragment.
	readsPerCreate = 2
	// An idle node saves tokens for burstTime, and at least burstMin: opening a log and a
	// producer and appending to it are several creates in a row.
	burstTime = 2 * time.Second
	burstMin  = 8
)

// Budget is a token bucket for the creates of all chains of a node, and of a stateless node's records.
// A nil Budget limits nothing. Safe for concurrent use.
type Budget struct {
	every      time.Duration // between two tokens
	burst      float64
	tokenPrice float64 // in dollars

	mu       sync.Mutex
	tokens   float64 // a chain sees at least -1, so creates that cannot wait delay it by one token at most
	at       time.Time
	waiting  int // reservations
	journals journalAccount

	recordsRested time.Time // from when a whole burst of records is occasional again; see RecordWait
}

// NewBudget returns a budget of so many dollars a month, or nil for 0.
func NewBudget(dollars int, p *Prices) *Budget {
	if dollars == 0 {
		return nil
	}
	b := &Budget{every: tokenEvery(dollars, p), tokenPrice: p.Requests(1+hedgedShare, readsPerCreate, 0, 0), at: time.Now()}
	b.burst = max(burstMin, float64(burstTime)/float64(b.every))
	b.tokens = b.burst
	b.journals.tokensAsBucket = b.burst
	return b
}

// tokenEvery returns the time between two creates that so many dollars a month buy, with their hedges.
func tokenEvery(dollars int, p *Prices) time.Duration {
	creates := float64(dollars) / p.Requests(1+hedgedShare, readsPerCreate, 0, 0)
	return time.Duration(float64(HoursPerMonth*time.Hour) / creates)
}

// Every returns the time between two creates that the budget allows in the long run; 0 for a nil Budget.
func (b *Budget) Every() time.Duration {
	if b == nil {
		return 0
	}
	return b.every
}

// Reservation is one chain's place in the queue for tokens. The zero value has none.
type Reservation struct{ due time.Time }

// Wait returns how long the chain's next create must wait. The first call fixes that time, so
// chains take turns and none starves. Spend or Cancel must follow.
func (b *Budget) Wait(r *Reservation) time.Duration {
	if b == nil {
		return 0
	}
	if r.due.IsZero() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.refillLocked()
		b.waiting++
		r.due = b.at.Add(time.Duration(max(float64(b.waiting)-max(b.tokens, -1), 0) * float64(b.every)))
	}
	return time.Until(r.due)
}

// Spend counts a create of the chain, whether it has waited or not.
func (b *Budget) Spend(r *Reservation) { b.end(r, 1) }

// Cancel gives up the chain's reservation, if it has one.
func (b *Budget) Cancel(r *Reservation) { b.end(r, 0) }

func (b *Budget) end(r *Reservation, tokens float64) {
	if b == nil {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refillLocked()
	lowest := min(b.tokens, -1)
	switch {
	case tokens == 0:
	case b.suspendedLocked():
		b.extendSuspensionLocked()
	case b.journals.uploadExpected || b.journals.due.After(b.at):
		b.journals.uploadExpected = false
		// The journals have taken this create's token. They must pay it back, or be suspended for a debt beyond the burst.
		lowest = -2 * b.burst
	}
	b.tokens = max(b.tokens-tokens, lowest)
	if !r.due.IsZero() {
		b.waiting--
		*r = Reservation{}
	}
}

func (b *Budget) refillLocked() {
	now := time.Now()
	earned := float64(now.Sub(b.at)) / float64(b.every)
	b.at = now
	b.tokens = min(b.tokens+earned, b.burst)
	b.journals.tokensAsBucket = min(b.journals.tokensAsBucket+earned, b.burst)
}

// timeFor returns the time in which the budget earns so many tokens.
func (b *Budget) timeFor(tokens float64) time.Duration {
	return time.Duration(tokens * float64(b.every))
}
