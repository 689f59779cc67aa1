package streams

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/jobs"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	sweepEvery   = time.Minute
	sweepTimeout = 20 * time.Second // for one log
)

// Sweep returns the job that deletes expired logs that no request comes for. expiring returns the
// logs with an expiry that this node looks after. A log's writer deletes it when it is asked
// for its state, so the job only asks, and not before the time that the last answer gave.
func Sweep(w Writer, expiring func() []Log, logger *slog.Logger) jobs.Job {
	var due map[fragment.LogID]fragment.Micros
	round := func(ctx context.Context) { due = sweep(ctx, w, expiring(), due, logger) }
	return jobs.Job{Name: jobs.Expiry, Wait: jobs.Every(sweepEvery), Round: round}
}

// SweepNow is one round of Sweep.
func SweepNow(ctx context.Context, w Writer, expiring []Log, logger *slog.Logger) {
	sweep(ctx, w, expiring, nil, logger)
}

// sweep asks for the logs that are due, and returns when each is due next.
func sweep(ctx context.Context, w Writer, expiring []Log, due map[fragment.LogID]fragment.Micros, logger *slog.Logger) map[fragment.LogID]fragment.Micros {
	next := make(map[fragment.LogID]fragment.Micros)
	for _, l := range expiring {
		next[l.ID] = max(due[l.ID], l.Expiry(l.Created))
		if next[l.ID] > fragment.Micros(time.Now().UnixMicro()) || ctx.Err() != nil {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, sweepTimeout)
		r, err := w.Do(asking, Request{Log: l.ID})
		cancel()
		if next[l.ID] = r.Expires; err != nil && !errors.Is(err, api.ErrNotFound) {
			logger.Debug("check whether a log has expired", "log", l.ID, "err", err)
		}
	}
	return next
}
