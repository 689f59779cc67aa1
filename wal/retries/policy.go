// Package retries says which calls are made again after which errors. Clients, commands and the router name a Policy of
// its table, and test no transient error themselves. The Writer's pipeline, the gRPC client's choice of a node and the
// requests to a bucket have rules of their own.
package retries

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// class is a set of classes of errors.
type class uint16

const (
	moved           class = 1 << iota // another node writes the log
	unavailable                       // the call had no effect, and is not busy
	busy                              // the client must slow down
	closed                            // the node is stopping
	uncertain                         // the call may have had its effect
	canceled                          // a context was canceled
	timedOut                          // a context's deadline has passed
	expired                           // the log does not know the producer
	unauthenticated                   // the token is wrong, or has expired
	storeDown                         // a bucket that the caller uses itself does not answer
	lasting                           // entries are lost or the caller is refused, whatever the error wraps

	ended = canceled | timedOut
)

func classOf(err error) (c class) {
	if err == nil {
		return 0
	}
	add := func(x class, is bool) {
		if is {
			c |= x
		}
	}
	add(moved, errors.Is(err, api.ErrMoved))
	add(busy, errs.Has[*api.BusyError](err))
	add(unavailable, c&busy == 0 && errors.Is(err, api.ErrUnavailable))
	add(closed, errors.Is(err, api.ErrClosed))
	add(uncertain, errors.Is(err, api.ErrUncertain))
	add(canceled, errors.Is(err, context.Canceled))
	add(timedOut, errors.Is(err, context.DeadlineExceeded))
	add(expired, errors.Is(err, api.ErrUnknownProducer))
	add(unauthenticated, errors.Is(err, api.ErrUnauthenticated))
	add(storeDown, errors.Is(err, storecall.ErrUnavailable) || errors.Is(err, storecall.ErrUnknown))
	add(lasting, errs.Has[*api.DataLossError](err) || errors.Is(err, api.ErrNotAllowed) || errors.Is(err, api.ErrForbidden))
	return c
}

// Policy says after which errors a kind of call is made again, how soon, and for how long.
type Policy struct {
	retry class
	never class // overrides retry for an error of several classes
	pause func(n int) time.Duration

	// Do uses none of the rest.
	patience     time.Duration // 0: no limit
	attempts     int           // 0: no limit
	alsoUnknown  class         // the classes besides uncertain after which an attempt may have had its effect
	onRetry      func(error) error
	afterUnknown func(error) error
}

// Retries reports whether the call may be made again after err.
func (p Policy) Retries(err error) bool {
	c := classOf(err)
	return c&p.retry != 0 && c&p.never == 0
}

// GivesUp reports whether a call that began at that time has no attempt left after attempt n, counted from 0.
func (p Policy) GivesUp(n int, began time.Time) bool {
	outOfAttempts := p.attempts > 0 && n+1 >= p.attempts
	outOfTime := p.patience > 0 && time.Since(began) > p.patience
	return outOfAttempts || outOfTime
}

// Pause returns the pause after attempt n, counted from 0.
func (p Policy) Pause(n int) time.Duration { return p.pause(n) }

// Sleep waits out Pause(n). It returns the context's cause if ctx has ended.
func (p Policy) Sleep(ctx context.Context, n int) error { return retry.Sleep(ctx, p.pause(n)) }

// WithPatience returns a policy that gives up once a call has lasted longer than d. 0 means no limit.
func (p Policy) WithPatience(d time.Duration) Policy {
	p.patience = d
	return p
}

// OnRetry returns a policy whose Call passes an attempt's error to f before each pause, for example to tell the user.
// If f returns an error, Call gives up with it.
func (p Policy) OnRetry(f func(error) error) Policy {
	p.onRetry = f
	return p
}

// AfterUnknown returns a policy whose Call passes its result through f if an attempt may have had its effect. It is
// for a call that can tell from a later refusal that no attempt had one.
func (p Policy) AfterUnknown(f func(error) error) Policy {
	p.afterUnknown = f
	return p
}

// Call calls try until it succeeds, fails in a way that p does not retry, p gives up, or ctx ends. If ctx ends the
// attempts, the error matches both the last attempt's and the context's. Once an attempt may have had its effect, every
// failure matches api.ErrUncertain: a later refusal does not undo that attempt.
func (p Policy) Call(ctx context.Context, try func() error) error {
	began := time.Now()
	unknown := false
	err := p.Do(func(int) error {
		err := try()
		unknown = unknown || p.LeavesUnknown(err)
		return err
	}, func(n int, err error) error {
		return p.wait(ctx, n, began, err)
	})
	switch {
	case !unknown:
		return err
	case p.afterUnknown != nil:
		return p.afterUnknown(err)
	}
	return Unknown(err)
}

// LeavesUnknown reports whether an attempt that has failed with err may have had its effect.
func (p Policy) LeavesUnknown(err error) bool { return classOf(err)&(uncertain|p.alsoUnknown) != 0 }

// Unknown returns the result of a call that has ended with err, and of which an attempt may have had its effect.
func Unknown(err error) error {
	if err == nil || errors.Is(err, api.ErrUncertain) {
		return err
	}
	return fmt.Errorf("%w: an attempt may have taken effect: %w", api.ErrUncertain, err)
}

// wait pauses after attempt n, or returns the error with which Call gives up.
func (p Policy) wait(ctx context.Context, n int, began time.Time, err error) error {
	if ctx.Err() != nil {
		return withContextError(ctx, err)
	}
	if p.GivesUp(n, began) {
		return err
	}
	if p.onRetry != nil {
		if stop := p.onRetry(err); stop != nil {
			return stop
		}
	}
	if p.Sleep(ctx, n) != nil {
		return withContextError(ctx, err)
	}
	return nil
}

// withContextError makes err match the error and the cause of a context that has ended.
func withContextError(ctx context.Context, err error) error {
	for _, reason := range []error{context.Cause(ctx), ctx.Err()} {
		if !errors.Is(err, reason) {
			err = fmt.Errorf("%w: %w", err, reason)
		}
	}
	return err
}

// Do calls try until it succeeds, or fails in a way that p does not retry. Between attempts it calls wait, which pauses,
// or returns the error to give up with. It is for callers that wait for more than time, such as a change of the metadata.
func (p Policy) Do(try func(n int) error, wait func(n int, err error) error) error {
	for n := 0; ; n++ {
		err := try(n)
		if f, ok := err.(final); ok {
			return f.error
		}
		if !p.Retries(err) {
			return err
		}
		if err := wait(n, err); err != nil {
			return err
		}
	}
}

type final struct{ error }

// Final makes Do return err, whatever its class. It must not be wrapped.
func Final(err error) error { return final{err} }
