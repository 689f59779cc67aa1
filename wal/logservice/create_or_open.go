package logservice

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

const (
	// createOrOpenTries bounds how often CreateOrOpen loses to a creation that is followed by a deletion. A name
	// that belongs to a topic of several logs looks the same for ever.
	createOrOpenTries = 8
	// deletionCheckWait bounds the check for a recent deletion, so that a log can be opened without a leader.
	deletionCheckWait = time.Second
)

// CreateOrOpen has the contract of wpd.Client.CreateOrOpen. It calls create only if the name is free.
func CreateOrOpen(ctx context.Context, logs Logs, name string, config api.LogConfig, create func() (api.LogInfo, error)) (Found, error) {
	for try := 1; ; try++ {
		found, missing := openExisting(ctx, logs, name, config.Encrypt)
		if !errors.Is(missing, api.ErrNotFound) {
			return found, missing
		}
		info, err := create()
		mayExist := errors.Is(err, api.ErrExists) || errors.Is(err, api.ErrUncertain)
		if !mayExist || ctx.Err() != nil {
			return Found{ID: info.ID, Journal: config.Durability == api.DurabilityJournal}, err
		}
		if try == createOrOpenTries {
			return Found{}, fmt.Errorf("%w, and it cannot be opened: %v", err, missing)
		}
	}
}

// openExisting is Lookup for CreateOrOpen. A node that lags may still find a deleted log by its name,
// so it makes a second call that the leader confirms.
func openExisting(ctx context.Context, logs Logs, name string, encrypt bool) (Found, error) {
	found, err := logs.Lookup(ctx, name)
	if err != nil {
		return Found{}, err
	}
	if encrypt {
		existing, err := logs.Info(ctx, found.ID, api.WithoutSizes)
		if err != nil {
			return Found{}, err
		}
		if !existing.Config.Encrypt {
			return Found{}, fmt.Errorf("%w: log %q exists and is not encrypted; only a new log can be, so choose another name", api.ErrInvalid, name)
		}
		return found, nil
	}
	// Unlike Info, this does not read all the log's indexes. Any other error says nothing about the log.
	ctx, cancel := context.WithTimeout(ctx, deletionCheckWait)
	defer cancel()
	if _, _, err := logs.Tail(ctx, found.ID, api.Level{Linearizable: true}); errors.Is(err, api.ErrDeleted) {
		return Found{}, err
	}
	return found, nil
}
