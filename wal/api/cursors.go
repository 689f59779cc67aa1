package api

import (
	"time"

	"github.com/wpd-io/wpd/fragment"
)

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
