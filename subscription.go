package wpd

import (
	"context"
	"fmt"
	"iter"
	"math"

	"github.com/wpd-io/wpd/wal/api"
)

// Source is what a subscription covers: see OfLog and OfPrefix.
type Source struct{ log, prefix string }

// OfLog is the source of one log.
func OfLog(name string) Source { return Source{log: name} }

// OfPrefix is the source of all logs whose names begin with prefix, including those that are created later.
func OfPrefix(prefix string) Source { return Source{prefix: prefix} }

// Order says which entries of a subscription wait for each other.
//
// Its definition:
//
//	type Order int
//
//	// String returns "log", "key" or "none", and "" for OrderDefault.
//	func (o Order) String() string
type Order = api.Order

// The orders. The zero Order accepts that of an existing subscription. A new one then gets OrderByLog for a prefix, and
// OrderByKey for a log.
const (
	OrderByLog = api.OrderByLog // an entry waits for the earlier ones of its log
	OrderByKey = api.OrderByKey // an entry waits for the earlier ones with its key in its log; one without a key does not wait
	OrderNone  = api.OrderNone  // no entry waits for another
)

// SubscriptionInfo describes a subscription.
//
// Its definition:
//
//	type SubscriptionInfo struct {
//		Ref     api.SubscriptionRef
//		Config  api.SubscriptionConfig
//		Created time.Time
//
//		Pending uint64 // as in Pulled
//		Leased  uint64 // deliveries that workers have
//		Stuck   uint64 // entries whose last attempt has failed, or that cannot be read
//		// Backlog counts the LSNs that are not done. For a prefix it lacks those that are not read yet; Unread says whether
//		// there may be any.
//		Backlog uint64
//		Unread  bool
//		// Oldest is when the oldest entry was appended that is read and not done; zero if there is none. A subscription
//		// reads at least one such entry, also without workers.
//		Oldest  time.Time
//		Waiting string // as in Pulled
//		// Warning is the latest notice that the subscription may have missed entries or deletions, with its time.
//		Warning string
//
//		// These count since the subscription was created or moved.
//		DeadLettered uint64 // entries
//		Skipped      uint64 // entries
//		DeletedLogs  uint64 // logs that were deleted with entries that were not done
//
//		// StuckEntries has the oldest 1,000 at most. A listing leaves it out.
//		StuckEntries []StuckEntry
//	}
type SubscriptionInfo = api.Subscription

// StuckEntry is an entry of a subscription whose last attempt has failed, or that cannot be read.
//
// Its definition:
//
//	type StuckEntry struct {
//		Log      string
//		LogID    LogID
//		LSN      LSN
//		Time     time.Time // when it was appended; for trimmed or lost entries, when that was noticed
//		Attempts uint32    // that have failed
//		Error    string
//		RetryAt  time.Time // zero while a worker has it
//	}
type StuckEntry = api.StuckEntry

// Subscription lets any number of workers share the entries of a source. It is safe for concurrent use.
//
// Each method may return ErrInvalid, ErrNotFound (the subscription or its log), ErrNotAllowed (a token needs read on
// the source, and except for Info also cursor), ErrReadOnly, ErrUnavailable and ErrClosed.
type Subscription struct {
	client *Client
	ref    api.SubscriptionRef
}

// Subscription returns the handle of a subscription, and makes no call. The first Work creates the subscription.
// Its name is unique within its source, has 1 to 128 characters of A-Z a-z 0-9 . _ -, and does not begin with a dot.
func (c *Client) Subscription(name string, of Source) *Subscription {
	return &Subscription{client: c, ref: api.SubscriptionRef{Name: name, Log: of.log, Prefix: of.prefix}}
}

// Subscriptions lists the subscriptions whose log or prefix begins with under, by source and name. It leaves out their
// StuckEntries, and the subscriptions that the caller may not see. It ends after an error.
func (c *Client) Subscriptions(ctx context.Context, under string) iter.Seq2[SubscriptionInfo, error] {
	return func(yield func(SubscriptionInfo, error) bool) {
		listing := api.SubscriptionListing{Under: under}
		for {
			if err := c.check(); err != nil {
				yield(SubscriptionInfo{}, err)
				return
			}
			page, err := c.service.ListSubscriptions(ctx, listing)
			if err != nil {
				yield(SubscriptionInfo{}, c.explain(err))
				return
			}
			for _, info := range page.Subscriptions {
				if !yield(info, nil) {
					return
				}
			}
			if page.Next == "" {
				return
			}
			listing.After = page.Next
		}
	}
}

// Info describes the subscription, with its stuck entries.
func (s *Subscription) Info(ctx context.Context) (SubscriptionInfo, error) {
	if err := s.client.check(); err != nil {
		return SubscriptionInfo{}, err
	}
	info, err := s.client.service.Subscription(ctx, s.ref)
	return info, s.client.explain(err)
}

// ResetOptions says what Subscription.Reset changes. A field that is zero changes nothing.
type ResetOptions struct {
	// Start, as in WorkOptions, moves the subscription: it forgets what is done, and ends all leases.
	Start         string
	Order         Order // another order needs a Start
	MaxAttempts   int
	DeadLetters   string
	NoDeadLetters bool // removes MaxAttempts and DeadLetters
}

// Reset moves or changes the subscription. With a Start, it creates one that does not exist. Without one, the failed
// entries are tried again at once.
// Further errors: *TrimmedError and *BeyondTailError (Start), *LimitError, ErrUncertain.
func (s *Subscription) Reset(ctx context.Context, o ResetOptions) (SubscriptionInfo, error) {
	if err := s.client.check(); err != nil {
		return SubscriptionInfo{}, err
	}
	config, err := subscriptionConfig(o.Order, o.MaxAttempts, o.DeadLetters)
	if err != nil {
		return SubscriptionInfo{}, err
	}
	reset := api.SubscriptionReset{Ref: s.ref, Start: o.Start, Config: config, NoDeadLetters: o.NoDeadLetters}
	info, err := s.client.service.ResetSubscription(ctx, reset)
	return info, s.client.explain(err)
}

// Skip counts a pending entry as done, such as a StuckEntry. No earlier entry may hold it back. If it is trimmed or lost,
// the other entries of that range go with it. For the subscription of a log, log may be 0.
// Further errors: ErrNotFound if the entry is not pending; ErrUncertain.
func (s *Subscription) Skip(ctx context.Context, log LogID, lsn LSN) error {
	if err := s.client.check(); err != nil {
		return err
	}
	return s.client.explain(s.client.service.SkipEntry(ctx, s.ref, log, lsn))
}

// Delete removes the subscription. Its workers end with ErrNotFound. Further errors: ErrUncertain.
func (s *Subscription) Delete(ctx context.Context) error {
	if err := s.client.check(); err != nil {
		return err
	}
	return s.client.explain(s.client.service.DeleteSubscription(ctx, s.ref))
}

func subscriptionConfig(order Order, maxAttempts int, deadLetters string) (api.SubscriptionConfig, error) {
	if order < 0 || order > OrderNone {
		return api.SubscriptionConfig{}, fmt.Errorf("%w: %v; want OrderByLog, OrderByKey or OrderNone", ErrInvalid, order)
	}
	if maxAttempts < 0 || maxAttempts > math.MaxInt32 {
		return api.SubscriptionConfig{}, fmt.Errorf("%w: MaxAttempts is %d; want 0 to %d", ErrInvalid, maxAttempts, math.MaxInt32)
	}
	return api.SubscriptionConfig{Order: order, MaxAttempts: uint32(maxAttempts), DeadLetters: deadLetters}, nil
}
