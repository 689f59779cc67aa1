package api

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"strings"

	"github.com/wpd-io/wpd/fragment"
)

// A read of a prefix returns the entries of all logs whose names begin with it. The node, its front ends and the client
// share this contract. docs/internals/architecture/reading.md says how a node serves it.

// The values of PrefixRequest.From that are no position.
const (
	PrefixEarliest = "earliest" // the first entry left of each log; the empty string means the same
	PrefixTail     = "tail"     // the entries that come after the start of the call
)

// PrefixLossIsNext is the What of the *BusyError with which a node ends a gRPC call, so that the next call reports a loss.
// The Go client recognizes it, so it must not change.
const PrefixLossIsNext = "lost entries come next; call again from the last position to learn which"

// PrefixRequest opens a PrefixStream.
type PrefixRequest struct {
	Prefix string // empty: all logs that are not internal
	From   string // PrefixEarliest, PrefixTail, or the position of a PrefixPage
	Follow bool   // go on after the page that has CaughtUp
	// AllowStale ends a read before the open transactions. Otherwise it waits for them as the default level does.
	AllowStale bool
	// AllowIncomplete sets PrefixPage.MissedDeletions where the read would fail with a *MissedDeletionsError, and
	// PrefixPage.Trimmed where it would fail with a *PrefixTrimError.
	AllowIncomplete bool
	// PageEndAfter, unless 0, makes a page end after so many entries of the stream, so that a position lies there.
	PageEndAfter uint64
}

// PrefixReader opens streams.
type PrefixReader interface {
	// ReadPrefix checks no permission. Errors: ErrInvalid for a prefix that no name can have, and for a position that
	// is malformed or belongs to another prefix, cluster or incarnation; ErrUnavailable, ErrReadOnly,
	// ErrClosed.
	ReadPrefix(ctx context.Context, r PrefixRequest) (PrefixStream, error)
}

// PrefixStream returns the committed entries of the logs under a prefix. Each log's entries come in order, and once,
// except as PrefixPage.MayRepeat says. Not safe for concurrent use.
type PrefixStream interface {
	// Next returns the next page. Errors: io.EOF after the page with CaughtUp, unless the stream follows; *PrefixLossError and
	// *PrefixTrimError (the next call goes on after those entries); ErrUnavailable (the next call tries again); ErrClosed; the
	// context's, after which the stream stays usable; any other of Stream.Next, such as that of a missing key.
	// The next call may reuse the lists of the page's Runs, but not the entries' data or headers.
	Next(ctx context.Context) (PrefixPage, error)
	// Position is that of the last page, *PrefixLossError or *PrefixTrimError. Before the first, it is where the stream starts.
	Position() string
	// Release frees what the stream has fetched ahead. Next fetches it again.
	Release()
	// Close frees the stream; idempotent.
	Close() error
}

// PrefixPage has about 128 KiB of entries at most, or a single larger one. A page without entries still moves the position.
type PrefixPage struct {
	Runs     []PrefixRun // in order; a log may have several
	Position string
	// CaughtUp is set in one page of a stream. The reader then has all entries that were acknowledged when the stream
	// was opened, except for those from the start of a transaction that is still open.
	CaughtUp bool
	// MissedDeletions names the logs in which compaction by key may have removed tombstones before the reader got them.
	MissedDeletions []string
	// DeletedLogs were deleted, or have expired, with entries that the reader has not had. A later page may name one again.
	DeletedLogs []DeletedLog
	// DeletedFrom has, for each of DeletedLogs, an LSN below which the reader has had its entries. It is not sent over gRPC.
	DeletedFrom []fragment.LSN
	// Trimmed has the entries that were trimmed before the reader got them, in a read that goes on without an error:
	// one with AllowIncomplete, or one from PrefixEarliest that has never caught up.
	Trimmed []PrefixTrim
	// MayHaveMissed says that the position is too old for wpd to tell whether unread entries were deleted or trimmed.
	MayHaveMissed bool
	// MayRepeat names the logs whose entries in this page the reader may have had before. That takes a position of an
	// earlier feature level, or compaction by key of entries on both sides of the position.
	MayRepeat []string
}

// HasNews reports whether the page has more than a position and CaughtUp.
func (p *PrefixPage) HasNews() bool {
	return p.MayHaveMissed || len(p.Runs)+len(p.MissedDeletions)+len(p.DeletedLogs)+len(p.Trimmed) > 0
}

// DeletedLog is a log that no longer exists. Another log may have its name by now.
type DeletedLog struct {
	Name string
	Log  fragment.LogID
}

// PrefixTrim says that the entries [From, To) of a log were trimmed before the reader got them.
type PrefixTrim struct {
	Name string
	Log  fragment.LogID
	From fragment.LSN // 0: only the end of the unread entries is known
	To   fragment.LSN
}

func (t PrefixTrim) String() string {
	if t.From == 0 {
		return fmt.Sprintf("entries of log %q before LSN %d were trimmed before they were read", t.Name, t.To)
	}
	return fmt.Sprintf("LSNs %d to %d of log %q were trimmed before they were read", t.From, t.To-1, t.Name)
}

// PrefixTrimError reports a PrefixTrim. It also matches *TrimmedError.
type PrefixTrimError struct {
	Trim     PrefixTrim
	Position string // after the trimmed entries
}

func (e *PrefixTrimError) Error() string {
	return fmt.Sprintf("%v; to go on after them, read from the position %s", e.Trim, e.Position)
}

func (e *PrefixTrimError) Unwrap() error {
	return &TrimmedError{LSN: cmp.Or(e.Trim.From, e.Trim.To-1), First: e.Trim.To}
}

// PrefixRun is consecutive entries of one log.
type PrefixRun struct {
	Name string
	Log  fragment.LogID
	// Entries has at least one. Their bytes are shared and must not be changed; they may be kept. Of a large value there
	// is only the final entry: see largevalue.Of.
	Entries []Match
}

// PrefixLossError says that entries of one of the logs are lost.
type PrefixLossError struct {
	Name     string // of the log
	Position string // behind the lost entries
	Loss     *DataLossError
}

func (e *PrefixLossError) Error() string {
	return fmt.Sprintf("read log %q: %v; to go on behind these entries, read from the position %s", e.Name, e.Loss, e.Position)
}

func (e *PrefixLossError) Unwrap() error { return e.Loss }

// A program that only dials must not link package fsm, which defines names. A test compares these with it.
const nameBytesMax = 255

var prefixPattern = regexp.MustCompile(`^([A-Za-z0-9._:@+=-]+/)*([A-Za-z0-9._:@+=-]+(~(0|[1-9][0-9]{0,3})?)?)?$`)

// CheckPrefix returns ErrInvalid unless the name of a log can begin with prefix.
func CheckPrefix(prefix string) error {
	hasDotPart := strings.Contains("/"+prefix, "/./") || strings.Contains("/"+prefix, "/../")
	if len(prefix) <= nameBytesMax && prefixPattern.MatchString(prefix) && !hasDotPart {
		return nil
	}
	if strings.Contains(prefix, " ") {
		return fmt.Errorf("%w: no log's name begins with %.300q, because none has a space; in the query of a URL, write + as %%2B", ErrInvalid, prefix)
	}
	return fmt.Errorf("%w: no log's name begins with %.300q; give the first characters of the names, such as account/, without a wildcard",
		ErrInvalid, prefix)
}

// MetadataValueHeaders, in a gRPC call, asks for the final entry of a large value as it is stored: with the header that
// describes the value, and without value_bytes. The Go client sends it, because its entries expose that header.
const MetadataValueHeaders = "wpd-value-headers"
