package logservice

import "context"

type journalLogKey struct{}

// WithJournalLog marks the context of an append to a log on a journal chain. The client that forwards the batch
// then keeps it apart from those that wait for the bucket, even if it has seen no acknowledgement of that log.
func WithJournalLog(ctx context.Context) context.Context {
	return context.WithValue(ctx, journalLogKey{}, true)
}

// IsJournalLog reports whether WithJournalLog has marked the context.
func IsJournalLog(ctx context.Context) bool { return ctx.Value(journalLogKey{}) != nil }
