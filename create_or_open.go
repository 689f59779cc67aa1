package wpd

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

// CreateOrOpen returns the handle of a log, and creates the log with config if there is none. Of concurrent
// callers one creates it, and all get the same log. An existing log needs no permission to create.
//
// An existing log keeps its configuration, even if config differs: Log.Info shows it, and Log.Configure changes
// it. Only encryption cannot be added later, so with config.Encrypt an unencrypted log is ErrInvalid.
// Errors: those of Create, with ErrExists if the name belongs to a topic of several logs. The call may be
// repeated after any error.
func (c *Client) CreateOrOpen(ctx context.Context, name string, config LogConfig) (*Log, error) {
	for try := 1; ; try++ {
		log, missing := c.openExisting(ctx, name, config)
		if !errors.Is(missing, ErrNotFound) {
			return log, missing
		}
		log, err := c.Create(ctx, name, config)
		mayExist := errors.Is(err, ErrExists) || errors.Is(err, ErrUncertain)
		if !mayExist || ctx.Err() != nil {
			return log, err
		}
		if try == createOrOpenTries {
			return nil, fmt.Errorf("%w, and it cannot be opened: %v", err, missing)
		}
	}
}

// openExisting is Client.Log for CreateOrOpen. A node that lags may still find a deleted log by its name,
// so it makes a second call that the leader confirms.
func (c *Client) openExisting(ctx context.Context, name string, config LogConfig) (*Log, error) {
	log, err := c.Log(ctx, name)
	if err != nil {
		return nil, err
	}
	if config.Encrypt {
		info, err := log.Info(ctx)
		if err != nil {
			return nil, err
		}
		if !info.Config.Encrypt {
			return nil, fmt.Errorf("%w: log %q exists and is not encrypted; only a new log can be, so choose another name", ErrInvalid, name)
		}
		return log, nil
	}
	// Unlike Info, this does not read all the log's indexes. Any other error says nothing about the log.
	ctx, cancel := context.WithTimeout(ctx, deletionCheckWait)
	defer cancel()
	if _, err := c.service.Tail(ctx, log.id, api.Level{Linearizable: true}); errors.Is(err, ErrDeleted) {
		return nil, err
	}
	return log, nil
}
