package wpd

import (
	"context"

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
	// AllowIncomplete goes on where a read would fail with a *MissedDeletionsError: see PrefixPage.MissedDeletions.
	AllowIncomplete bool
}

// PrefixEntry is an entry and its log. A large value has no Data, as in a read with LargeValues: see Entry.LargeValue.
type PrefixEntry struct {
	Entry
	Log   string // the log's name
	LogID LogID  // a log that is created again under the name has another id
}

// PrefixPage has about 128 KiB of entries at most, or a single larger one. It may have none, and only move the position.
// A read model applies the entries and stores the position in one transaction. The caller may keep and change all of it.
type PrefixPage struct {
	Entries []PrefixEntry
	// Position is where to go on once the entries are applied. It is opaque, and its length does not depend on the
	// number of logs.
	Position string
	// CaughtUp is set in one page of a reader. The reader has then returned all entries that were acknowledged when it
	// was opened. With Follow or AllowStale, it lacks those from the start of a transaction that is still open.
	CaughtUp bool
	// MissedDeletions names the logs in which compaction by key may have removed tombstones before the reader got them.
	// A table that was built from such a log may keep deleted keys, and must be built anew. It needs AllowIncomplete.
	MissedDeletions []string
}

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
// Each log's entries come in order, and there is no order between logs. Entries may repeat in a read that starts at a
// position, and when the reader has resumed after a broken connection. So skip an entry unless its LSN is above the last
// one that you have applied of its LogID. docs/use/event-sourcing.md has an example.
//
// Errors: ErrInvalid (no name can begin with prefix; the position is malformed, or belongs to another prefix, cluster or
// incarnation; the nodes are too old); ErrNotAllowed, unless one grant allows to read the whole prefix; ErrUnavailable;
// ErrReadOnly (without Follow: a read-only instance lacks the journal buckets of a log); ErrClosed.
func (c *Client) ReadPrefix(ctx context.Context, prefix string, o PrefixOptions) (*PrefixReader, error) {
	if err := c.check(); err != nil {
		return nil, err
	}
	stream, err := c.service.ReadPrefix(ctx, api.PrefixRequest{Prefix: prefix, From: o.From, Follow: o.Follow, AllowStale: o.AllowStale, AllowIncomplete: o.AllowIncomplete})
	if err != nil {
		return nil, c.explain(err)
	}
	return &PrefixReader{client: c, stream: stream}, nil
}

// Next returns the next page. It blocks while it fetches and, with Follow, until there is one. If a node fails, the
// reader resumes at any other, as a Reader does.
//
// Errors: io.EOF after the page with CaughtUp, without Follow; *PrefixLossError, after which the next call continues
// after the lost entries; *MissedDeletionsError; ErrKey; ErrNotAllowed; ErrClosed; ErrUnavailable and ctx.Err(), after
// which the call may be repeated.
func (r *PrefixReader) Next(ctx context.Context) (PrefixPage, error) {
	if r.closed {
		return PrefixPage{}, ErrClosed
	}
	if err := ctx.Err(); err != nil {
		return PrefixPage{}, err
	}
	page, err := whileOpen(ctx, r.client, r.stream.Next)
	if err != nil {
		return PrefixPage{}, err
	}
	count := 0
	for _, run := range page.Runs {
		count += len(run.Entries)
	}
	entries := make([]PrefixEntry, 0, count)
	for _, run := range page.Runs {
		for _, m := range run.Entries {
			own := r.client.ownEntry(m.Entry)
			entry := Entry{LSN: m.LSN, Time: timeOf(m.Time), Headers: own.Headers, Data: own.Data}
			entries = append(entries, PrefixEntry{Entry: entry, Log: run.Name, LogID: run.Log})
		}
	}
	return PrefixPage{Entries: entries, Position: page.Position, CaughtUp: page.CaughtUp, MissedDeletions: page.MissedDeletions}, nil
}

// Position returns the position of the last page or *PrefixLossError. Before the first, it is where the read starts.
// Pass it as PrefixOptions.From to resume the read.
func (r *PrefixReader) Position() string { return r.stream.Position() }

// Close releases the reader; later calls return ErrClosed. It is safe to call more than once.
func (r *PrefixReader) Close() error {
	r.closed = true
	return r.stream.Close()
}
