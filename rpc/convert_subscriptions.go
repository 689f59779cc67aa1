package rpc

import (
	"math"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// Orders and outcomes have the same numbers in messages as in package api. An unknown one is passed on, and the
// service refuses it.

// SubscriptionRefTo returns the message of a subscription's name.
func SubscriptionRefTo(r api.SubscriptionRef) *logv1.SubscriptionRef {
	return &logv1.SubscriptionRef{Name: r.Name, Log: r.Log, Prefix: r.Prefix, Id: r.ID}
}

// SubscriptionRefFrom is the reverse of SubscriptionRefTo.
func SubscriptionRefFrom(m *logv1.SubscriptionRef) api.SubscriptionRef {
	return api.SubscriptionRef{Name: m.GetName(), Log: m.GetLog(), Prefix: m.GetPrefix(), ID: m.GetId()}
}

func subscriptionConfigTo(c api.SubscriptionConfig) *logv1.SubscriptionConfig {
	return &logv1.SubscriptionConfig{Order: logv1.Order(c.Order), MaxAttempts: c.MaxAttempts, DeadLetters: c.DeadLetters}
}

func subscriptionConfigFrom(m *logv1.SubscriptionConfig) api.SubscriptionConfig {
	return api.SubscriptionConfig{Order: api.Order(m.GetOrder()), MaxAttempts: m.GetMaxAttempts(), DeadLetters: m.GetDeadLetters()}
}

// PullTo returns the message of a request for deliveries.
func PullTo(r api.PullRequest) *logv1.PullRequest {
	return &logv1.PullRequest{
		Subscription: SubscriptionRefTo(r.Ref), Config: subscriptionConfigTo(r.Config), Start: r.Start, Owner: r.Owner,
		Entries: countTo(r.Entries), Run: countTo(r.Run), WaitMicros: durationTo(r.Wait), LeaseMicros: durationTo(r.Lease),
	}
}

// PullFrom is the reverse of PullTo.
func PullFrom(m *logv1.PullRequest) api.PullRequest {
	return api.PullRequest{
		Ref: SubscriptionRefFrom(m.GetSubscription()), Config: subscriptionConfigFrom(m.GetConfig()), Start: m.GetStart(), Owner: m.GetOwner(),
		Entries: countFrom(m.GetEntries()), Run: countFrom(m.GetRun()), Wait: DurationFrom(m.GetWaitMicros()), Lease: DurationFrom(m.GetLeaseMicros()),
	}
}

// AnswerTo returns the message of an answer, with as much of its error as a node keeps.
func AnswerTo(a api.Answer) *logv1.DeliveryAnswer {
	return &logv1.DeliveryAnswer{
		Receipt: a.Receipt, Outcome: logv1.Outcome(a.Outcome), NextLsn: uint64(a.Next), DelayMicros: durationTo(a.Delay),
		Error: validText(a.Error[:min(len(a.Error), api.AnswerErrorBytesMax)]),
	}
}

// AnswerFrom is the reverse of AnswerTo.
func AnswerFrom(m *logv1.DeliveryAnswer) api.Answer {
	return api.Answer{
		Receipt: m.GetReceipt(), Outcome: api.Outcome(m.GetOutcome()), Next: fragment.LSN(m.GetNextLsn()),
		Delay: DurationFrom(m.GetDelayMicros()), Error: m.GetError(),
	}
}

// SubscriptionResetTo returns the message of a reset.
func SubscriptionResetTo(r api.SubscriptionReset) *logv1.ResetSubscriptionRequest {
	return &logv1.ResetSubscriptionRequest{
		Subscription: SubscriptionRefTo(r.Ref), Start: r.Start, Config: subscriptionConfigTo(r.Config), NoDeadLetters: r.NoDeadLetters, Owner: r.Owner,
	}
}

// SubscriptionResetFrom is the reverse of SubscriptionResetTo.
func SubscriptionResetFrom(m *logv1.ResetSubscriptionRequest) api.SubscriptionReset {
	return api.SubscriptionReset{
		Ref: SubscriptionRefFrom(m.GetSubscription()), Start: m.GetStart(), Config: subscriptionConfigFrom(m.GetConfig()),
		NoDeadLetters: m.GetNoDeadLetters(), Owner: m.GetOwner(),
	}
}

// SubscriptionListingTo returns the message of a listing.
func SubscriptionListingTo(r api.SubscriptionListing) *logv1.ListSubscriptionsRequest {
	return &logv1.ListSubscriptionsRequest{Under: r.Under, After: r.After, Shard: countTo(r.Shard)}
}

// SubscriptionListingFrom is the reverse of SubscriptionListingTo.
func SubscriptionListingFrom(m *logv1.ListSubscriptionsRequest) api.SubscriptionListing {
	return api.SubscriptionListing{Under: m.GetUnder(), After: m.GetAfter(), Shard: countFrom(m.GetShard())}
}

// SubscriptionTo returns the message of a subscription.
func SubscriptionTo(s api.Subscription) *logv1.Subscription {
	m := &logv1.Subscription{
		Ref: SubscriptionRefTo(s.Ref), Config: subscriptionConfigTo(s.Config), CreatedMicros: microsTo(s.Created),
		Pending: s.Pending, Leased: s.Leased, Stuck: s.Stuck, Backlog: s.Backlog, Unread: s.Unread, OldestMicros: microsTo(s.Oldest),
		Waiting: validText(s.Waiting), Warning: validText(s.Warning),
		DeadLettered: s.DeadLettered, Skipped: s.Skipped, DeletedLogs: s.DeletedLogs,
	}
	for _, e := range s.StuckEntries {
		m.StuckEntries = append(m.StuckEntries, &logv1.StuckEntry{
			Log: e.Log, LogId: uint64(e.LogID), Lsn: uint64(e.LSN), TimeMicros: microsTo(e.Time),
			Attempts: e.Attempts, Error: validText(e.Error), RetryAtMicros: microsTo(e.RetryAt),
		})
	}
	return m
}

// SubscriptionFrom is the reverse of SubscriptionTo.
func SubscriptionFrom(m *logv1.Subscription) api.Subscription {
	s := api.Subscription{
		Ref: SubscriptionRefFrom(m.GetRef()), Config: subscriptionConfigFrom(m.GetConfig()), Created: microsFrom(m.GetCreatedMicros()),
		Pending: m.GetPending(), Leased: m.GetLeased(), Stuck: m.GetStuck(), Backlog: m.GetBacklog(), Unread: m.GetUnread(),
		Oldest: microsFrom(m.GetOldestMicros()), Waiting: m.GetWaiting(), Warning: m.GetWarning(),
		DeadLettered: m.GetDeadLettered(), Skipped: m.GetSkipped(), DeletedLogs: m.GetDeletedLogs(),
	}
	for _, e := range m.GetStuckEntries() {
		s.StuckEntries = append(s.StuckEntries, api.StuckEntry{
			Log: e.GetLog(), LogID: fragment.LogID(e.GetLogId()), LSN: fragment.LSN(e.GetLsn()), Time: microsFrom(e.GetTimeMicros()),
			Attempts: e.GetAttempts(), Error: e.GetError(), RetryAt: microsFrom(e.GetRetryAtMicros()),
		})
	}
	return s
}

// validText drops what is not UTF-8, which protobuf would refuse to encode.
func validText(s string) string { return strings.ToValidUTF8(s, "") }

func countTo(n int) uint32 { return uint32(min(max(n, 0), math.MaxInt32)) }

func countFrom(n uint32) int { return int(min(n, math.MaxInt32)) }
