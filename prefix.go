package wpd

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// The values of PrefixOptions.From that are no position.
const (
	PrefixEarliest = "earliest" // the oldest retained entry of each log
	PrefixTail     = "tail"     // the entries that reach the bucket after the call of ReadPrefix
)

// PrefixOptions configures Client.ReadPrefix. The zero value reads all entries that there are, and then ends.
type PrefixOptions struct {
	From   string // PrefixEarliest, PrefixTail, or a position of an earlier read of the same prefix; empty: PrefixEarliest
	Follow bool   // wait for new entries and new logs after the page that has CaughtUp
	// AllowStale ends a read without Follow before the open transactions. Otherwise it waits for them, as Log.Reader does.
	AllowStale bool
	// AllowIncomplete goes on where a read would fail with a *MissedDeletionsError or a *PrefixTrimError: see
	// PrefixPage.MissedDeletions and PrefixPage.Trimmed.
	AllowIncomplete bool
	// PageEndAfter, unless 0, makes a page end after so many entries, so that a program that wants no more gets a position there.
	PageEndAfter uint64
}

// PrefixEntry is an entry and its log. A large value has no Data, as in a read with LargeValues: see Entry.LargeValue.
type PrefixEntry struct {
	Entry
	Log   string // the log's name
	LogID LogID  // a log that is created again under the name has another id
}

// PrefixPage has about 128 KiB of entries at most, or a single larger one. It may have none, and only move the position.
// A read model applies the entries and stores the position in one transaction. The caller may keep and change all of it.
// An entry that is kept may pin the memory of the whole page.
type PrefixPage struct {
	Entries []PrefixEntry
	// Position is where to go on once the entries are applied. It is opaque and short. It grows by a few
	// characters for each log that an open transaction holds back, to about 6 kB at most.
	Position string
	// CaughtUp is set in one page of a reader. The reader has then returned all entries that were acknowledged when it
	// was opened. With Follow or AllowStale, it lacks those from the start of a transaction that is still open.
	CaughtUp bool
	// MissedDeletions names the logs in which compaction by key may have removed tombstones before the reader got them.
	// A table that was built from such a log may keep deleted keys, and must be built anew. It needs AllowIncomplete.
	MissedDeletions []string
	// DeletedLogs were deleted, or have expired, with entries that the reader has not had.
	DeletedLogs []DeletedLog
	// Trimmed has the entries that were trimmed before the reader got them, in a read that goes on without an error:
	// one with AllowIncomplete, or one from PrefixEarliest that has never caught up.
	Trimmed []PrefixTrim
	// MayHaveMissed says that the position is too old for wpd to tell whether unread entries were deleted or trimmed.
	MayHaveMissed bool
	// MayRepeat names the logs whose entries in this page the reader may have had before. docs/use/event-sourcing.md
	// lists the causes.
	MayRepeat []string
}

// DeletedLog is a log under a prefix that no longer exists. Another log may have its name by now.
//
// Its definition:
//
//	type DeletedLog struct {
//		Name string
//		Log  LogID
//	}
type DeletedLog = api.DeletedLog

// PrefixTrim says that the entries [From, To) of a log were trimmed before the reader of a prefix got them.
//
// Its definition:
//
//	type PrefixTrim struct {
//		Name string
//		Log  LogID
//		From LSN // 0: only the end of the unread entries is known
//		To   LSN
//	}
//
//	func (t PrefixTrim) String() string
type PrefixTrim = api.PrefixTrim

// PrefixTrimError reports a PrefixTrim. It also matches *TrimmedError.
// The reader's next call continues after these entries, and so does a read from Position.
//
// Its definition:
//
//	type PrefixTrimError struct {
//		Trim     PrefixTrim
//		Position string // after the trimmed entries
//	}
//
//	func (e *PrefixTrimError) Error() string
//
//	func (e *PrefixTrimError) Unwrap() error
type PrefixTrimError = api.PrefixTrimError

// PrefixLossError reports that entries of one log under a prefix are lost. It also matches *DataLossError.
// The reader's next call continues after these entries, and so does a read from Position.
//
// Its definition:
//
//	type PrefixLossError struct {
//		Name     string // of the log
//		Position string // behind the lost entries
//		Loss     *DataLossError
//	}
//
//	func (e *PrefixLossError) Error() string
//
//	func (e *PrefixLossError) Unwrap() error
type PrefixLossError = api.PrefixLossError

// PrefixReader reads all logs under a prefix. It is not safe for concurrent use.
type PrefixReader struct {
	client *Client
	stream api.PrefixStream
	closed bool
}

// ReadPrefix opens a reader of the committed entries of all logs whose names begin with prefix, including those that
// are created later. Close it when done. ctx bounds only the opening.
//
// Each log's entries come in order, and there is no order between logs. A read from a position returns exactly the
// entries after it, or says what is missing or may repeat: see PrefixPage. docs/use/event-sourcing.md has an example.
//
// Errors: ErrInvalid (no name can begin with prefix; the position is malformed, or belongs to another prefix, cluster or
// incarnation; the nodes are too old); ErrNotAllowed, unless one grant allows to read the whole prefix; ErrUnavailable;
// ErrReadOnly (without Follow: a read-only instance lacks the journal buckets of a log); ErrClosed.
func (c *Client) ReadPrefix(ctx context.Context, prefix string, o PrefixOptions) (*PrefixReader, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	stream, err := c.service.ReadPrefix(ctx, api.PrefixRequest{
		Prefix: prefix, From: o.From, Follow: o.Follow, AllowStale: o.AllowStale, AllowIncomplete: o.AllowIncomplete, PageEndAfter: o.PageEndAfter,
	})
	if err != nil {
		return nil, c.explain(err)
	}
	return &PrefixReader{client: c, stream: stream}, nil
}

// Next returns the next page. It blocks while it fetches and, with Follow, until there is one. If a node fails, the
// reader resumes at any other, as a Reader does.
//
// Errors: io.EOF after the page with CaughtUp, without Follow; *PrefixLossError and *PrefixTrimError, after which the
// next call continues after those entries; *MissedDeletionsError; ErrKey; ErrNotAllowed; ErrClosed; ErrUnavailable and
// ctx.Err(), after which the call may be repeated.
func (r *PrefixReader) Next(ctx context.Context) (PrefixPage, error) { return r.NextInto(ctx, nil) }

// NextInto is Next, but puts the page's Entries into buf if they fit its capacity. A caller that is done with a page
// can pass its Entries, which saves most of the memory that a read of small entries allocates.
func (r *PrefixReader) NextInto(ctx context.Context, buf []PrefixEntry) (PrefixPage, error) {
	if r.closed {
		return PrefixPage{}, ErrClosed
	}
	if err := ctx.Err(); err != nil {
		return PrefixPage{}, err
	}
	page, err := whileOpen(ctx, r.client, r.stream.Next)
	if errs.Has[*PrefixTrimError](err) {
		return PrefixPage{}, fmt.Errorf("%w, or accept trims with AllowIncomplete", err)
	}
	if err != nil {
		return PrefixPage{}, err
	}
	count := 0
	for _, run := range page.Runs {
		count += len(run.Entries)
	}
	clear(buf[min(count, len(buf)):]) // so that the rest of an earlier page is not kept alive
	entries := slices.Grow(buf[:0], count)[:count]
	unfilled := entries
	for _, run := range page.Runs {
		for i := range run.Entries {
			m, e := &run.Entries[i], &unfilled[i]
			own := r.client.ownEntry(m.Entry)
			e.LSN = m.LSN
			e.Time = timeOf(m.Time)
			e.Headers = own.Headers
			e.Data = own.Data
			e.Log = run.Name
			e.LogID = run.Log
		}
		unfilled = unfilled[len(run.Entries):]
	}
	return PrefixPage{
		Entries: entries, Position: page.Position, CaughtUp: page.CaughtUp, MissedDeletions: page.MissedDeletions,
		DeletedLogs: page.DeletedLogs, Trimmed: page.Trimmed, MayHaveMissed: page.MayHaveMissed, MayRepeat: page.MayRepeat,
	}, nil
}

// Position returns the position of the last page, *PrefixLossError or *PrefixTrimError. Before the first, it is where
// the read starts. Pass it as PrefixOptions.From to resume the read.
func (r *PrefixReader) Position() string { return r.stream.Position() }

// Close releases the reader; later calls return ErrClosed. It is safe to call more than once.
func (r *PrefixReader) Close() error {
	r.closed = true
	return r.stream.Close()
}
