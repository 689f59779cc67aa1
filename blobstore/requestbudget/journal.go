package requestbudget

import "time"

// journalWaitMax bounds JournalWait, so that a journal that waits for the budget is not taken for stalled.
const journalWaitMax = 2 * time.Second

// ChargeJournal counts a create in a journal bucket that costs so many dollars. It takes a part of a token.
//
// While the tokens are used up, each such create delays the next ones by the time that the budget needs
// to pay for it. The delay is up to twice as long while there is a debt. That pays for the creates of
// fragments in many small steps. While chains wait for tokens, all journals together get the share of one more chain.
func (b *Budget) ChargeJournal(dollars float64) {
	if b == nil {
		return
	}
	tokens := dollars * (1 + hedgedShare) / b.tokenPrice
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refillLocked()
	b.tokens = max(b.tokens-tokens, -b.burst) // the creates of many journals come at once, and all must be paid
	if b.tokens >= 0 {
		return
	}
	slowdown := 1 + max(min(-b.tokens, 1), float64(b.waiting))
	delay := time.Duration(tokens * slowdown * float64(b.every))
	ahead := max(b.journalDue.Sub(b.at), 0)
	b.journalDue = b.at.Add(min(ahead+delay, journalWaitMax))
}

// JournalWait returns how long the next create in a journal bucket must wait. It is the same moment for
// all buckets and chains.
func (b *Budget) JournalWait() time.Duration {
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(time.Until(b.journalDue), 0)
}
