package logcall

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

// Target is how a request names its log: by name, by id, or by both.
type Target struct {
	Name string
	ID   fragment.LogID
	// Incarnation is that of the cluster in which the caller got its position Next. The request relies on
	// the entries before Next. If either is 0, nothing is checked.
	Incarnation uint64
	Next        fragment.LSN
}

// Resolve returns the log of a request. A name and an id must belong to the same log, because a log that was created
// again gives out the same LSNs, producers and generations. So a caller that has authorized either one has authorized
// the result. An id alone is not looked up: the call that uses it finds out whether the log exists.
//
// Errors: api.ErrNotFound for a name alone; api.ErrDeleted if the id does not have the name; *api.BeyondTailError if
// a recovery has lost entries before t.Next; api.ErrInvalid; api.ErrUnavailable. They contain no name but t.Name.
func Resolve(ctx context.Context, logs logservice.Router, t Target) (fragment.LogID, error) {
	log, err := identify(ctx, logs, t.Name, t.ID)
	if err != nil {
		return 0, err
	}
	if t.Incarnation == 0 || t.Next <= 1 || t.Incarnation == logs.Incarnation() {
		return log, nil
	}
	// One check is enough, because no node outlives its incarnation.
	if _, _, err := logs.Tail(ctx, log, api.Level{AtLeast: t.Next - 1, Incarnation: t.Incarnation}); err != nil {
		return 0, err
	}
	return log, nil
}

func identify(ctx context.Context, logs logservice.Router, name string, id fragment.LogID) (fragment.LogID, error) {
	if name == "" && id == 0 {
		return 0, fmt.Errorf("%w: the request has neither log nor log_id", api.ErrInvalid)
	}
	if name == "" {
		return id, nil
	}
	found, err := logs.Lookup(ctx, name)
	log := found.ID
	switch {
	case id == 0 || err == nil && log == id:
		return log, err
	case err != nil && !errors.Is(err, api.ErrNotFound):
		return 0, err
	case err == nil && log < id: // ids grow, so this node may not know yet that the name has a newer log
		_, _, err := logs.Tail(ctx, log, api.Level{Linearizable: true})
		if err != nil && !errors.Is(err, api.ErrReadOnly) {
			return 0, fmt.Errorf("%w: look up log %q: %v", api.ErrUnavailable, name, err)
		}
	}
	return 0, fmt.Errorf("log %d does not have the name %q, so it was deleted or is another log: %w", id, name, api.ErrDeleted)
}
