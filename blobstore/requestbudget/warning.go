package requestbudget

import "fmt"

// warnAbove is the cost of one node's requests, in dollars a month, that deserves a warning.
const warnAbove = 100

// Mode is a kind of node. It decides which remedies apply.
type Mode int

// The modes of a node.
const (
	WithDataDir Mode = iota
	Stateless
	ReadOnly
	WithJournalBuckets // with a data directory, or stateless
)

// ModeOf returns the mode that a node's settings give.
func ModeOf(stateless, readOnly, journalBuckets bool) Mode {
	switch {
	case readOnly:
		return ReadOnly
	case journalBuckets:
		return WithJournalBuckets
	case stateless:
		return Stateless
	}
	return WithDataDir
}

// Warning says what to do about a node whose requests cost so many dollars a month; it is empty
// if nothing is wrong. budget is the node's request_budget, 0 if it has none.
func Warning(dollars float64, budget int, mode Mode) string {
	target := "the bucket"
	if mode == WithJournalBuckets {
		target += " and the journal buckets"
	}
	cost := fmt.Sprintf("requests to %s cost $%.0f a month at this rate", target, dollars)
	const batch = ": set request_budget (--request-budget DOLLARS) to batch appends"
	although := fmt.Sprintf(", although request_budget is %d: it does not limit ", budget)
	switch {
	case dollars <= max(warnAbove, 2*float64(budget)):
		return ""
	case mode == ReadOnly:
		return cost + ": let clients follow logs instead of polling them, and make fewer linearizable reads; for replays, check cache"
	case budget == 0 && mode != WithDataDir: // only journals on disks save requests
		return cost + batch
	case budget == 0:
		return cost + batch + ", and use journal logs where they cannot wait"
	case mode == WithJournalBuckets:
		return cost + although + "full fragments, reads, uploads, and the full batches and the bytes in journal buckets; " +
			"give durability bucket to busy logs that can wait, and check fragment_size, cache and upload_interval"
	case mode == Stateless:
		return cost + although + "full fragments and reads; check fragment_size and cache"
	}
	return cost + although + "full fragments, reads and the uploads of journal logs; check fragment_size, cache and upload_interval"
}
