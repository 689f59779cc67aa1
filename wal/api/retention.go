package api

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// Retention is an optional part of a Service: holds, and trimming by time. A Service that
// has it also honours the retention limits of a LogConfig.
type Retention interface {
	// SetHold creates a hold, or moves the one of that name, and returns it. From 0 means the oldest
	// retained LSN. Errors: *TrimmedError, ErrDeleted, ErrInvalid.
	SetHold(ctx context.Context, log fragment.LogID, h Hold) (Hold, error)
	// ReleaseHold removes a hold. Errors: ErrNotFound, ErrDeleted.
	ReleaseHold(ctx context.Context, log fragment.LogID, name string) error
	// TrimBefore drops the entries that were appended before t, and returns the oldest retained LSN.
	// Errors: *HeldError, ErrDeleted.
	TrimBefore(ctx context.Context, log fragment.LogID, t fragment.Micros) (fragment.LSN, error)
}

// RecoveryHold is the name of the hold with which a recovery pauses a log's retention.
const RecoveryHold = "wpd.recovery"

// Hold keeps a log's entries from an LSN on from being trimmed, and the log from being deleted.
type Hold struct {
	Name string       // follows the rules for a log's name
	From fragment.LSN // the first LSN that is kept
}
