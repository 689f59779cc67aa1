package export

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/retries"
)

// lastPassTimeout bounds how long Follow takes to stop.
const lastPassTimeout = 10 * time.Second

// Follow makes a pass, waits for interval, and repeats. Once it has written a file or completed a
// pass, it outlasts outages of the log and of the destination. When ctx is cancelled, it makes a
// last pass; nil means that this was complete.
func (x *Exporter) Follow(ctx context.Context, interval time.Duration) error {
	return follow(ctx, interval, x.Pass, x.cfg.Warn, func() bool { return x.report.Tail > 0 || x.report.Files > 0 })
}

func follow(ctx context.Context, interval time.Duration, pass func(context.Context) error, warn func(error), started func() bool) error {
	for failing := false; ctx.Err() == nil; {
		switch err := pass(ctx); {
		case err == nil || ctx.Err() != nil:
			failing = false
		case !started() || !retries.ExportPass.Retries(err):
			return err
		case !failing:
			failing = true
			warn(fmt.Errorf("%w; trying again every %v", err, interval))
		}
		_ = retry.Sleep(ctx, interval) // the loop checks ctx
	}
	if !errors.Is(ctx.Err(), context.Canceled) {
		return context.Cause(ctx)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastPassTimeout)
	defer cancel()
	err := pass(ctx)
	if err != nil && ctx.Err() == nil { // an interrupted command reports no other error
		warn(fmt.Errorf("the last pass failed: %w", err))
	}
	return err
}
