package retry

import (
	"context"
	"time"
)

type cutoffKey struct{}

// WithCutoff returns the context for a call to a server. cutoff must end when that server gives up its calls.
func WithCutoff(ctx, cutoff context.Context) context.Context {
	return context.WithValue(ctx, cutoffKey{}, cutoff)
}

// Detach returns a context for the last steps of a call, which are made even if the caller has gone. It ends after the
// timeout, or with the cutoff of WithCutoff, because a server that closes waits for its calls.
func Detach(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	detached, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	cutoff, ok := ctx.Value(cutoffKey{}).(context.Context)
	if !ok {
		return detached, cancel
	}
	stop := context.AfterFunc(cutoff, cancel)
	return detached, func() {
		stop()
		cancel()
	}
}
