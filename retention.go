package wpd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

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

// RecoveryHold is the name of the hold with which a recovery pauses retention. If it finds expired
// entries, it puts the hold on every log that has a limit or an expiry, or is compacted by key.
const RecoveryHold = api.RecoveryHold

// releasesAtOnce lets the releases of many holds share their writes of the metadata.
const releasesAtOnce = 32

// ResumeRetention releases RecoveryHold on all logs, and returns their number. The next cycle removes what has
// expired. It leaves out the logs that are still importing, because retention would remove what a restore has yet to
// complete. It needs the permission metrics, and trim on those logs. With an error, the number is of the logs
// that are known to be resumed, and the call can be repeated. Errors: ErrNotAllowed, *LevelError.
func (c *Client) ResumeRetention(ctx context.Context) (logs int, _ error) {
	r, err := serviceAs[api.Retention](c)
	if err != nil {
		return 0, err
	}
	paused, err := c.pausedLogs(ctx)
	if err != nil {
		return 0, err
	}
	var resumed atomic.Int64
	var releases errgroup.Group
	releases.SetLimit(releasesAtOnce)
	for id, name := range paused {
		releases.Go(func() error {
			if err := r.ReleaseHold(ctx, id, RecoveryHold); err != nil && !errors.Is(err, ErrNotFound) {
				return fmt.Errorf("resume the retention of log %q: %w", name, err)
			}
			resumed.Add(1)
			return nil
		})
	}
	err = releases.Wait()
	return int(resumed.Load()), err
}

// pausedLogs returns the names of the logs that have RecoveryHold and are not importing. It fails unless the caller
// may list all that have the hold.
func (c *Client) pausedLogs(ctx context.Context) (map[LogID]string, error) {
	paused := make(map[LogID]string)
	var listed uint64
	for info, err := range c.Logs(ctx, "") {
		if err != nil {
			return nil, err
		}
		if !slices.ContainsFunc(info.Holds, func(h Hold) bool { return h.Name == RecoveryHold }) {
			continue
		}
		listed++
		if !info.Importing {
			paused[info.ID] = info.Name
		}
	}
	status, err := c.GCStatus(ctx)
	if err != nil {
		return nil, fmt.Errorf("count the logs whose retention is paused: %w", err)
	}
	if status.RetentionPaused > listed {
		return nil, fmt.Errorf("%w: retention is paused for %d logs, of which the caller may list %d", ErrNotAllowed, status.RetentionPaused, listed)
	}
	return paused, nil
}
