package api

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// FilterRequest is a read with a filter. Its Limit counts matches. Entries appended before its
// Time are skipped with any From, so that a read from a future time can resume at an LSN.
type FilterRequest struct {
	ReadRequest
	Where     string // a CEL expression, as docs/use/query.md describes; empty: every entry matches
	CountOnly bool   // count the matches, and return no entries
}

// FilterStream gives the matches of a log in order. Not safe for concurrent use.
type FilterStream interface {
	// Next scans the next entries and returns the result, even if none of them matches. Errors: those of Stream.Next;
	// ErrInvalid if the expression costs too much for the entry at Position.
	Next(ctx context.Context) (FilterPage, error)
	// Position is the LSN of the first entry that is not scanned.
	Position() fragment.LSN
	// Close frees the stream; idempotent.
	Close() error
}

// FilterPage is the result of scanning the entries from a stream's position up to Next.
type FilterPage struct {
	// Matches has at most 1,000 entries. The stream's next call reuses the slice. The bytes
	// are shared and must not be changed; they may be kept.
	Matches []Match
	Next    fragment.LSN
	Counts  FilterCounts  // since the stream was opened
	Tail    fragment.LSN  // as in Chunk
	Age     time.Duration // as in Chunk
	// Warnings describe likely mistakes in the expression, judged by the entries since the stream
	// was opened. They are for people. A later page withdraws one about a field that has appeared.
	Warnings []string

	Cleaned         CleanedPart // as in Chunk
	OpenTransaction bool        // as in Chunk
	TailUnconfirmed bool        // as in Chunk
}

// Match is an entry that a filter selected.
type Match struct {
	fragment.Entry
	LSN  fragment.LSN
	Time fragment.Micros
}

// FilterCounts says what became of scanned entries. Each is in at most one of Matched,
// MissingField, NotJSON and Failed. For the rest, the expression was false.
type FilterCounts struct {
	Scanned      uint64
	ScannedBytes uint64 // of their data
	Matched      uint64
	MissingField uint64 // the expression needed a header, JSON field or array element that is not there
	NotJSON      uint64 // the expression needed json, and the entry is not JSON
	Failed       uint64 // the expression failed otherwise, for example by comparing a string with a number
}
