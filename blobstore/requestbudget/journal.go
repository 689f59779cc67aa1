package requestbudget

import "time"

const (
	// journalWaitMax bounds JournalWait, so that a journal that waits for the budget is not taken for stalled.
	journalWaitMax = 2 * time.Second
	// A suspension of the journals lasts at least suspensionMin, and at least the time of suspensionTokens. So the
	// forgiven debt and the two moves of the logs cost little beside it.
	suspensionMin    = time.Minute
	suspensionTokens = 200
)

// journalAccount is what a Budget knows of the journal buckets.
//
// A commit is a create in each journal bucket, and its entries are uploaded too. So it can cost more than a fragment.
// Commits still never wait longer than fragments would. If that overdraws the budget, the journals are suspended, and
// their logs move to bucket chains.
type journalAccount struct {
	due time.Time // see JournalWait
	// tokensAsBucket is what would be left of the tokens if each commit had been a fragment.
	tokensAsBucket float64
	uploadExpected bool // there has been a commit since the last fragment

	commitTokens float64   // the price of a commit
	resume       time.Time // the end of the suspension
	lastFragment time.Time // of the suspension
}

// ChargeJournal counts a create in one of a chain's journal buckets, of which there are members. The create costs so
// many dollars.
//
// While the tokens are used up, each such create delays the next ones by the time that the budget needs to pay for it.
// The delay grows with the debt, which pays for the creates of fragments in many small steps. While chains wait for
// tokens, all journals together get at most the share of one more chain.
func (b *Budget) ChargeJournal(dollars float64, members int) {
	if b == nil {
		return
	}
	tokens := dollars * (1 + hedgedShare) / b.tokenPrice
	shareOfCommit := 1 / float64(members)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refillLocked()
	j := &b.journals
	j.uploadExpected = true
	j.tokensAsBucket = max(j.tokensAsBucket-shareOfCommit, -1)
	if !b.suspendedLocked() {
		b.tokens -= tokens
	}
	if b.tokens < -b.burst {
		b.suspendLocked(tokens * float64(members))
	}

	var delay float64 // in tokens
	switch asBucket := shareOfCommit * float64(max(b.waiting, 1)); {
	case j.tokensAsBucket >= 0:
	case b.suspendedLocked():
		delay = asBucket
	case b.tokens < 0:
		slowdown := 1 + max(-b.tokens, float64(b.waiting))
		delay = min(tokens*slowdown, asBucket)
	}
	ahead := max(j.due.Sub(b.at), 0)
	j.due = b.at.Add(min(ahead+b.timeFor(delay), journalWaitMax))
}

// JournalWait returns how long the next create in a journal bucket must wait. It is the same moment for
// all buckets and chains.
func (b *Budget) JournalWait() time.Duration {
	if b == nil {
		return 0
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return max(time.Until(b.journals.due), 0)
}

// JournalsSuspended reports whether the logs of journal buckets must use bucket chains to keep the budget.
func (b *Budget) JournalsSuspended() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.suspendedLocked()
}

func (b *Budget) suspendedLocked() bool { return time.Now().Before(b.journals.resume) }

func (b *Budget) suspendLocked(commitTokens float64) {
	b.tokens = 0 // the debt would slow down the bucket chains
	b.journals.commitTokens = commitTokens
	b.journals.resume = b.at.Add(b.suspension())
	b.journals.lastFragment = b.at
}

func (b *Budget) suspension() time.Duration { return max(suspensionMin, b.timeFor(suspensionTokens)) }

// extendSuspensionLocked adds the time in which the budget would have paid for a fragment as a commit. So a suspension
// ends only under a load that the journals can afford.
func (b *Budget) extendSuspensionLocked() {
	j := &b.journals
	uploads := min(b.at.Sub(j.lastFragment).Seconds()*uploadsPerSecond, 1)
	j.lastFragment = b.at
	left := j.resume.Sub(b.at) + b.timeFor(j.commitTokens+uploads)
	j.resume = b.at.Add(min(left, b.suspension()))
}
