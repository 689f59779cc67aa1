package api

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// LevelSubscriptions is the feature level from which a cluster has subscriptions.
const LevelSubscriptions = 9

// The defaults and limits of a PullRequest and an Answer.
const (
	DefaultLease   = 30 * time.Second
	LeaseMin       = time.Second
	LeaseMax       = 12 * time.Hour
	PullWaitMax    = time.Minute
	PullEntriesMax = 4096
	AnswersMax     = 4096
	RetryDelayMax  = 30 * 24 * time.Hour
	// AnswerErrorBytesMax is how much of Answer.Error is kept.
	AnswerErrorBytesMax = 256
)

// SubscriptionRef names a subscription. Its name is unique within its source, which is either a log or a prefix.
type SubscriptionRef struct {
	Name   string // 1 to 128 characters of A-Z a-z 0-9 . _ -, without a dot at the start
	Log    string
	Prefix string
	// ID, unless 0, is the subscription's. The call then fails with ErrNotFound if that was deleted, and creates no other.
	ID uint64
}

func (r SubscriptionRef) String() string {
	if r.Prefix != "" {
		return fmt.Sprintf("subscription %q of prefix %q", r.Name, r.Prefix)
	}
	return fmt.Sprintf("subscription %q of log %q", r.Name, r.Log)
}

// Order says which entries of a subscription wait for each other.
type Order int

// The orders. Their numbers are stored.
const (
	// OrderDefault keeps the order that the subscription has. A new one gets OrderByLog for a prefix, and OrderByKey for a log.
	OrderDefault Order = iota
	// OrderByLog delivers an entry once the earlier entries of its log are done.
	OrderByLog
	// OrderByKey delivers an entry once the earlier entries with its key in its log are done. Entries without a key have no order.
	OrderByKey
	// OrderNone lets no entry wait for another.
	OrderNone
)

var orderNames = [...]string{"", "log", "key", "none"}

// String returns "log", "key" or "none", and "" for OrderDefault.
func (o Order) String() string {
	if o < 0 || int(o) >= len(orderNames) {
		return fmt.Sprintf("Order(%d)", int(o))
	}
	return orderNames[o]
}

// ParseOrder is the inverse of Order.String. Errors: ErrInvalid.
func ParseOrder(text string) (Order, error) {
	for o, name := range orderNames {
		if name == text {
			return Order(o), nil
		}
	}
	return 0, fmt.Errorf("%w: order %.40q; want log, key or none", ErrInvalid, text)
}

// SubscriptionConfig defines a subscription. A field that is zero accepts what an existing subscription has.
type SubscriptionConfig struct {
	Order Order
	// After MaxAttempts failed attempts, an entry is appended to the log DeadLetters, and counts as done. Set both or
	// neither. Without them, an entry is tried until it is done or an operator skips it.
	MaxAttempts uint32
	DeadLetters string
}

// PullRequest asks for deliveries. Without Ref.ID it creates a subscription that does not exist.
type PullRequest struct {
	Ref    SubscriptionRef
	Config SubscriptionConfig
	// Start is where a new subscription begins: "earliest" or "", "tail", an LSN of its log in decimal, or a position of a
	// read of its prefix.
	Start string
	// Entries bounds the entries of all deliveries together, and Run those of each. 0 means 1.
	Entries, Run int
	// Wait is how long the call waits for a delivery. With 0, an empty result means that nothing can be delivered of all
	// that was acknowledged before the call.
	Wait  time.Duration
	Lease time.Duration // 0: DefaultLease
	// Owner counts only in a forwarded call. It is the tenant that a new subscription counts against.
	Owner string
}

// Pulled has about 1 MiB of entries at most, or a single larger one.
type Pulled struct {
	ID         uint64 // of the subscription; it has at most 53 bits
	Deliveries []Delivery
	// Pending counts what was read from the source and is not done: logs with OrderByLog, and otherwise entries.
	Pending uint64
	// Waiting is empty unless the subscription cannot read on. It then says why, for people.
	Waiting string
	// Finished says that the subscription's log is closed, and that all its entries are done.
	Finished bool
}

// Delivery is a run of entries of one log, leased to one worker. The worker handles them in order.
type Delivery struct {
	Receipt string // opaque; it has only the characters A-Z a-z 0-9 - _
	Log     string
	LogID   fragment.LogID
	Attempt uint32 // from 1. A delivery with a higher number has one entry.
	// Entries has at least one. Their bytes are shared and must not be changed; they may be kept. Of a large value there
	// is only the final entry, as in a PrefixRun.
	Entries []Match
}

// Outcome is what a worker says of a delivery.
type Outcome int

// The outcomes.
const (
	OutcomeDone    Outcome = iota + 1 // all its entries are done
	OutcomeRetry                      // the entry at Answer.Next has failed
	OutcomeWorking                    // the lease begins anew
	OutcomeRelease                    // the entries from Answer.Next on were not begun, so no attempt counts
)

// Answer is a worker's answer to a delivery.
type Answer struct {
	Receipt string
	Outcome Outcome
	// Next is the LSN of the delivery's first entry that is not done. 0 means its first entry. OutcomeDone takes none.
	Next fragment.LSN
	// Delay and Error belong to OutcomeRetry. Without a Delay, it doubles with each attempt, from a second to a minute.
	Delay time.Duration
	Error string
}

// Subscription describes a subscription.
type Subscription struct {
	Ref     SubscriptionRef
	Config  SubscriptionConfig
	Created time.Time

	Pending uint64 // as in Pulled
	Leased  uint64 // deliveries that workers have
	Stuck   uint64 // entries whose last attempt has failed, or that cannot be read
	// Backlog counts the LSNs that are not done. For a prefix it lacks those that are not read yet; Unread says whether
	// there may be any.
	Backlog uint64
	Unread  bool
	// Oldest is when the oldest entry was appended that is read and not done; zero if there is none. A subscription
	// reads at least one such entry, also without workers.
	Oldest  time.Time
	Waiting string // as in Pulled
	// Warning is the latest notice that the subscription may have missed entries or deletions, with its time.
	Warning string

	// These count since the subscription was created or moved.
	DeadLettered uint64 // entries
	Skipped      uint64 // entries
	DeletedLogs  uint64 // logs that were deleted with entries that were not done

	// StuckEntries has the oldest 1,000 at most. A listing leaves it out.
	StuckEntries []StuckEntry
}

// StuckEntry is an entry whose last attempt has failed, or that cannot be read.
type StuckEntry struct {
	Log      string
	LogID    fragment.LogID
	LSN      fragment.LSN
	Time     time.Time // when it was appended; for trimmed or lost entries, when that was noticed
	Attempts uint32    // that have failed
	Error    string
	RetryAt  time.Time // zero while a worker has it
}

// SubscriptionReset changes a subscription. With a Start, it creates one that is missing.
type SubscriptionReset struct {
	Ref SubscriptionRef
	// Start, as in PullRequest, moves the subscription: it forgets what is done, and ends all leases. If Start is empty, an
	// existing subscription stays where it is, and its failed entries are tried again at once.
	Start string
	// Config replaces the fields that are not zero. Another Order needs a Start.
	Config SubscriptionConfig
	// NoDeadLetters removes MaxAttempts and DeadLetters.
	NoDeadLetters bool
	Owner         string // as in PullRequest
}

// SubscriptionListing selects a page of the subscriptions that the caller may see, by source and name.
type SubscriptionListing struct {
	Under string // only those whose log or prefix begins with this
	After string // the Next of the page before
	// Shard counts only in a forwarded call, which lists one shard.
	Shard int
}

// SubscriptionPage may be empty although there are more.
type SubscriptionPage struct {
	Subscriptions []Subscription
	Next          string // empty after the last page
}
