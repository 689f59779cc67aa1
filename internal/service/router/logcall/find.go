package logcall

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// Find returns the log that a request names by its name, its id, or both. With both, it returns api.ErrDeleted unless
// that log has the name: a log that was created again gives out the same LSNs, producers and generations.
func Find(ctx context.Context, logs api.Service, name string, id fragment.LogID) (fragment.LogID, error) {
	if name == "" && id == 0 {
		return 0, fmt.Errorf("%w: the request has neither log nor log_id", api.ErrInvalid)
	}
	if name == "" {
		return id, nil
	}
	log, err := logs.Lookup(ctx, name)
	switch {
	case id == 0 || err == nil && log == id:
		return log, err
	case err != nil && !errors.Is(err, api.ErrNotFound):
		return 0, err
	case err == nil && log < id: // ids grow, so this node may not know yet that the name has a newer log
		_, err := logs.Tail(ctx, log, api.Level{Linearizable: true})
		if err != nil && !errors.Is(err, api.ErrReadOnly) {
			return 0, fmt.Errorf("%w: look up log %q: %v", api.ErrUnavailable, name, err)
		}
	}
	return 0, fmt.Errorf("log %d does not have the name %q, so it was deleted or is another log: %w", id, name, api.ErrDeleted)
}
