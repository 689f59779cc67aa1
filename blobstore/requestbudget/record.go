package requestbudget

import "time"

// A stateless node stores its commands in records. They take turns for tokens as one more chain would, unless they are occasional.
const (
	// Records are occasional while there is at most one for every occasionalTokens tokens, apart from a burst of burstMin.
	occasionalTokens = 4
	// recordWaitMax bounds RecordWait, so that no command runs into its timeout.
	recordWaitMax = 2 * time.Second
)

// RecordWait is Wait for a record of metadata. SpendOnRecord or Cancel must follow.
//
// An occasional record does not wait, even if appends use the budget up. No record waits beyond the time at which it would
// be occasional, however many chains wait.
func (b *Budget) RecordWait(r *Reservation) time.Duration {
	if b == nil {
		return 0
	}
	wait := b.Wait(r)
	b.mu.Lock()
	defer b.mu.Unlock()
	untilOccasional := b.recordRestLocked() - (burstMin-1)*b.occasionalEvery()
	return min(wait, untilOccasional)
}

// SpendOnRecord is Spend for a record of metadata.
func (b *Budget) SpendOnRecord(r *Reservation) {
	if b == nil {
		return
	}
	b.Spend(r)
	b.mu.Lock()
	defer b.mu.Unlock()
	every := b.occasionalEvery()
	rest := b.recordRestLocked() + every
	b.recordsRested = time.Now().Add(min(rest, burstMin*every))
}

func (b *Budget) occasionalEvery() time.Duration { return min(occasionalTokens*b.every, recordWaitMax) }

// recordRestLocked returns the time until a whole burst of records is occasional again.
func (b *Budget) recordRestLocked() time.Duration { return max(time.Until(b.recordsRested), 0) }
