package logservice

import (
	"context"
	"sync/atomic"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

type journalLogKey struct{}

// WithJournalLog marks the context of an append to a log on a journal chain. The client that forwards the batch
// then keeps it apart from those that wait for the bucket, even if it has seen no acknowledgement of that log.
func WithJournalLog(ctx context.Context) context.Context {
	return context.WithValue(ctx, journalLogKey{}, true)
}

// IsJournalLog reports whether WithJournalLog has marked the context.
func IsJournalLog(ctx context.Context) bool { return ctx.Value(journalLogKey{}) != nil }

type journalReportKey struct{}

// Lookup is s.Lookup, and also reports whether the log's settings ask for journals. That is a hint: a service that does
// not call ReportJournalLog never says so.
func Lookup(ctx context.Context, s api.Service, name string) (id fragment.LogID, journal bool, err error) {
	var reported atomic.Bool
	id, err = s.Lookup(context.WithValue(ctx, journalReportKey{}, &reported), name)
	return id, reported.Load(), err
}

// ReportJournalLog tells the caller of Lookup that the log's settings ask for journals.
func ReportJournalLog(ctx context.Context) {
	if reported, ok := ctx.Value(journalReportKey{}).(*atomic.Bool); ok {
		reported.Store(true)
	}
}

// TrailerTailUnconfirmed is in the gRPC trailer of a read that has ended as api.Chunk.TailUnconfirmed describes.
const TrailerTailUnconfirmed = "wpd-tail-unconfirmed"
