package txncoordinator

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// recheckEvery is how often an atomic append that waits checks its caller's permissions.
	recheckEvery = 250 * time.Millisecond
	// finishWithin is how long one that has been passed to its coordinator may go on without them. Nearly all
	// finish in that time, and their callers learn the outcome. The sum is below the 5 s in which changes of a token apply.
	finishWithin = 2 * time.Second
)

// chargeWhileAllowed waits for the caller's quota, unless the caller loses a permission that the request needs.
func chargeWhileAllowed(ctx context.Context, changed <-chan struct{}, r api.AtomicRequest, bytes int) error {
	allowed, stop := whileAllowed(ctx, changed, r, 0)
	defer stop()
	return auth.From(ctx).Charge(allowed, bytes)
}

// appendWhileAllowed gives up an append that still waits when its caller has lost a permission. The error is then
// api.ErrUncertain and not a refusal, because the coordinator goes on to commit once all parts are in their logs.
func (v *Server) appendWhileAllowed(ctx context.Context, changed <-chan struct{}, r api.AtomicRequest) ([]api.Ack, error) {
	allowed, stop := whileAllowed(ctx, changed, r, finishWithin)
	defer stop()
	acks, err := v.s.AppendAtomic(allowed, r)
	if err != nil && allowed.Err() != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("%w: the atomic append was given up while it waited: %v", api.ErrUncertain, context.Cause(allowed))
	}
	return acks, err
}

// whileAllowed returns a context that ends some time after the caller has lost a permission that the request needs.
// Its cause is the denial. An append that does not wait starts no goroutine.
func whileAllowed(ctx context.Context, changed <-chan struct{}, r api.AtomicRequest, delay time.Duration) (_ context.Context, stop func()) {
	if auth.From(ctx) == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	pause := func(d time.Duration) {
		select {
		case <-time.After(d):
		case <-ctx.Done():
		}
	}
	watcher := time.AfterFunc(recheckEvery, func() {
		for ctx.Err() == nil {
			// Any other error, such as that of a deleted log, is for the append itself to find.
			if err := allowAgain(ctx, changed, r); errors.Is(err, api.ErrNotAllowed) || errors.Is(err, api.ErrUnavailable) {
				pause(delay)
				cancel(err)
			}
			pause(recheckEvery)
		}
	})
	return ctx, func() {
		watcher.Stop()
		cancel(nil)
	}
}
