package api

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// Cursors is an optional part of a Service: named, durable positions of a log's consumers.
// Every method may return ErrDeleted, ErrInvalid (a name) and ErrUnavailable.
type Cursors interface {
	// OpenCursor gives the cursor a new epoch, which fences earlier readers. A cursor that
	// does not exist is created at start, unless that is CursorStays. Opening again is
	// harmless. Errors: ErrNotFound, *TrimmedError and *BeyondTailError (start), *LimitError.
	OpenCursor(ctx context.Context, log fragment.LogID, name string, start CursorStart) (Cursor, error)
	// CommitCursor moves the cursor forward to next, durably. A lower position changes nothing, so a commit can safely be
	// repeated after ErrUnavailable or ErrUncertain. Errors: *FencedError, ErrNotFound, *BeyondTailError.
	CommitCursor(ctx context.Context, log fragment.LogID, name string, epoch uint64, next fragment.LSN) (Cursor, error)
	// SetCursor creates the cursor or moves it anywhere, and fences its reader. With CursorStays
	// it changes only hold. A nil hold keeps the present one. Errors: those of OpenCursor,
	// ErrUncertain.
	SetCursor(ctx context.Context, log fragment.LogID, name string, to CursorStart, hold *bool) (Cursor, error)
	// DeleteCursor removes the cursor. Errors: ErrNotFound, ErrUncertain.
	DeleteCursor(ctx context.Context, log fragment.LogID, name string) error
	// Cursor returns a cursor with its lag. Errors: ErrNotFound.
	Cursor(ctx context.Context, log fragment.LogID, name string) (Cursor, error)
	// Cursors returns up to limit cursors whose names come after the given one, by name and
	// with their lag. limit 0 means 1,000.
	Cursors(ctx context.Context, log fragment.LogID, after string, limit int) ([]Cursor, error)
}

// CursorStart is a position in a log, as in a ReadRequest.
type CursorStart struct {
	From  From
	Value uint64
	Time  fragment.Micros
}

// CursorStays is no position: the cursor must exist, and stays where it is.
var CursorStays = CursorStart{From: FromLSN}

// Cursor is a consumer's position in a log.
type Cursor struct {
	Name    string
	Next    fragment.LSN // of the first entry that is not consumed yet
	Epoch   uint64       // of the reader that may commit; it never repeats for a name
	Hold    bool         // the entries from Next on are not trimmed
	Updated time.Time    // when Next was last changed
	// Lag and Trimmed are set only when a cursor is looked up or listed.
	Lag     uint64 // LSNs from Next to the tail, including transaction markers and those without an entry
	Trimmed bool   // Next lies below the oldest retained LSN, so a reader gets a *TrimmedError
	// Created is set only in the answer to the open that has created the cursor, not in lookups and lists.
	Created bool
	// TombstonesFrom is set only in the answer to an open. The cursor's readers hold no value that a tombstone
	// below this LSN deletes.
	TombstonesFrom fragment.LSN
}
