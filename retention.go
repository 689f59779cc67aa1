package wpd

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// TrimBefore drops all entries that were appended before t, and returns the first LSN left.
// It is durable on return. Errors: *HeldError (nothing is trimmed then), ErrDeleted.
func (l *Log) TrimBefore(ctx context.Context, t time.Time) (LSN, error) {
	r, err := serviceAs[api.Retention](l.client)
	if err != nil {
		return 0, err
	}
	return r.TrimBefore(ctx, l.id, microsOf(t))
}

// Hold keeps the entries from an LSN on until Release: neither retention nor Trim drops
// them, and the log can't be deleted. from 0 means the first LSN left; it may lie beyond
// the tail. A hold of that name is moved. Names follow the rules for logs' names, and a log
// has at most 256 holds. Errors: *TrimmedError, *LevelError, ErrInvalid, ErrDeleted.
func (l *Log) Hold(ctx context.Context, name string, from LSN) (Hold, error) {
	r, err := serviceAs[api.Retention](l.client)
	if err != nil {
		return Hold{}, err
	}
	return r.SetHold(ctx, l.id, Hold{Name: name, From: from})
}

// Release removes a hold. Errors: ErrNotFound, *LevelError, ErrDeleted.
func (l *Log) Release(ctx context.Context, name string) error {
	r, err := serviceAs[api.Retention](l.client)
	if err != nil {
		return err
	}
	return r.ReleaseHold(ctx, l.id, name)
}
