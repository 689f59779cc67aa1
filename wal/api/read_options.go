package api

import (
	"github.com/wpd-io/wpd/fragment"
)

// ReaderOptions is what the wpd.ReadOptions of one read have set. It is defined here so that the commands and the front
// ends can have options that package wpd does not offer.
type ReaderOptions struct {
	Request   ReadRequest
	Where     string
	CountOnly bool
	SkipLost  bool
	OnWarning *func(error) // a pointer keeps the options comparable

	// At most one of these is set. A read with neither is strict too.
	Strict, AllowIncomplete bool

	AllowStale bool // the request gets no default level

	OnCaughtUp *func(fragment.LSN)
	Restore    *func(snapshot any) error // takes a *wpd.Snapshot

	LargeValues bool
	AsStored    bool // see AsStored

	ReportClosed bool // see ReportClosed

	Deletions   *Deletions   // see WithDeletions; may be nil
	Incarnation *uint64      // see WithIncarnation; may be nil
	History     *HistoryMark // see WithHistory; may be nil

	BeforeFetch *func(fragment.LSN) // see BeforeFetch; may be nil
}

// Filters reports whether the read needs a filter.
func (o ReaderOptions) Filters() bool { return o.Where != "" || o.CountOnly }

// AsStored is a wpd.ReadOption that returns the chunks and the final entries of large values as ordinary entries.
func AsStored(o *ReaderOptions) { o.AsStored = true }

// ReportClosed is a wpd.ReadOption that ends the follower of a closed log with ErrLogClosed, and not with io.EOF.
func ReportClosed(o *ReaderOptions) { o.ReportClosed = true }

// WithDeletions is a wpd.ReadOption that makes the reader use d, so that a read can open one reader after another.
// The end of one reader is then not that of the read, so the caller checks whether it ends in the cleaned part.
func WithDeletions(d *Deletions) func(*ReaderOptions) {
	return func(o *ReaderOptions) { o.Deletions = d }
}

// WithIncarnation is a wpd.ReadOption for a read that opens one reader after another. Each keeps the
// cluster's incarnation in *at, and the next has its start checked against it, as a stream that resumes does.
// So a restore from a backup between two readers is noticed.
func WithIncarnation(at *uint64) func(*ReaderOptions) {
	return func(o *ReaderOptions) { o.Incarnation = at }
}

// WithHistory is WithIncarnation for the mark of the reader's position. That may lie beyond the entries that were returned.
func WithHistory(at *HistoryMark) func(*ReaderOptions) {
	return func(o *ReaderOptions) { o.History = at }
}

// BeforeFetch is a wpd.ReadOption for a reader without a filter. Next calls f with the reader's position before it asks
// for more, and perhaps waits. All entries before that position were returned. So a follower learns that it has passed
// markers and aborted entries, although no entry comes.
func BeforeFetch(f func(next fragment.LSN)) func(*ReaderOptions) {
	return func(o *ReaderOptions) { o.BeforeFetch = &f }
}
