package blobstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"

	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/internal/base/eof"
	"github.com/wpd-io/wpd/internal/base/renewal"
	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	// attemptsMin is how often a call is tried whatever its error, unless Options.MaxAttempts is set.
	attemptsMin = 4
	// timeoutsMax is the largest multiple of RequestTimeout that an attempt may get.
	timeoutsMax = 4
	// retryAfterMax caps a store's Retry-After. Proxies can ask for minutes, and appends wait in the meantime.
	retryAfterMax = 10 * time.Second
)

// attempts paces the attempts of one call. Not for concurrent use.
type attempts struct {
	b        *Bucket
	op       op
	began    time.Time // when the first attempt was sent
	made     int       // attempts begun
	timeouts int       // how many of them ran out of time, at most timeoutsMax-1
	failing  bool      // counted in the metric of failing creates
}

// attempt sends the requests of one attempt, and returns the bytes that it has delivered if it succeeds.
type attempt func(context.Context, *link.Transfer) (delivered int64, err error)

// try waits for the concurrency limit and for the link, makes one attempt under its own
// timeout, and counts it. A [notSentError] does not count as an attempt.
func (a *attempts) try(ctx context.Context, r link.Request, do attempt) error {
	s, transfer, err := a.admit(ctx, r)
	if err != nil {
		return err
	}
	a.begin()
	limit := a.b.opts.RequestTimeout * time.Duration(1+a.timeouts)
	tctx, cancel := withSilenceTimeout(a.b.contact.connection(ctx), limit, transfer)
	defer cancel()
	start := time.Now()
	delivered, err := do(tctx, transfer)
	if err != nil {
		delivered = 0
	}
	transfer.End(delivered)
	late := tctx.Err() != nil && ctx.Err() == nil && err != nil
	if late {
		a.timeouts = min(a.timeouts+1, timeoutsMax-1)
		err = withTimeoutCause(tctx, err)
	}
	a.b.metrics.done(a.op, err, time.Since(start))
	a.b.contact.saw(err)
	s.release(verdictOf(err, late))
	return err
}

// admit waits for the link and for the concurrency limit. Neither wait may hold what a small request or a client's
// needs. So a client's request waits for the link first, and background work for its own concurrency limit.
func (a *attempts) admit(ctx context.Context, r link.Request) (s slot, t *link.Transfer, err error) {
	r.Repeat = a.made > 0
	r.Background = a.b.isBackground()
	limiter := a.b.limiter(a.op)
	if r.Background {
		if s, err = limiter.acquire(ctx); err != nil {
			return slot{}, nil, err
		}
	}
	if t, err = a.b.direction(a.op).Begin(ctx, r); err != nil {
		if r.Background {
			s.release(verdictNone)
		}
		return slot{}, nil, &notSentError{"the link to the store is full", err}
	}
	if !r.Background {
		if s, err = limiter.acquire(ctx); err != nil {
			t.End(0)
			return slot{}, nil, err
		}
		t.Sent()
	}
	return s, t, nil
}

// begin counts an attempt that is about to be sent.
func (a *attempts) begin() {
	a.made++
	if a.made == 1 {
		a.began = time.Now()
		return
	}
	a.b.metrics.retries.WithLabelValues(string(a.op)).Inc()
}

// spent is the retry policy of reads, listings and deletes. It reports whether a call gives up after an attempt that
// failed with err.
//
// A temporary failure is retried by time, because the number of attempts says nothing about how long an outage lasts.
// A store that has never answered is more likely a wrong address than an outage, and the user should hear that at once.
func (a *attempts) spent(err error) bool {
	if most := a.b.opts.MaxAttempts; most > 0 {
		return a.made >= most
	}
	inTime := time.Since(a.began) < a.b.opts.RetryFor
	mayPass := temporary(err) && a.b.contact.answered.Load()
	return a.made >= attemptsMin && !(mayPass && inTime)
}

// readBack records the error of the small read after a failed create. If that read got no response either, the create's
// size did not cause its timeout. The timeout is then reset, because a longer one would only delay noticing the end of
// an outage.
func (a *attempts) readBack(err error) {
	if _, answered := AnswerOf(err); !answered {
		a.timeouts = 0
	}
}

// verdictOf returns what a request's outcome means for the concurrency limit. late means that its deadline had passed.
func verdictOf(err error, late bool) verdict {
	switch {
	case late:
		return verdictLate
	case keyBusy(err):
		return verdictNone
	case throttled(err):
		return verdictThrottled
	case err == nil, final(err):
		return verdictMore
	}
	return verdictNone
}

// timeoutError is the cause of the end of one attempt.
type timeoutError struct{ limit time.Duration }

func (e *timeoutError) Error() string { return fmt.Sprintf("no answer within %v", e.limit) }

func (e *timeoutError) Is(target error) bool { return target == context.DeadlineExceeded }

// Timeout returns true, as a net.Error for a timeout does.
func (e *timeoutError) Timeout() bool { return true }

// withTimeoutCause adds an attempt's expired deadline to its error. SDKs report only that the request was cancelled.
func withTimeoutCause(ctx context.Context, err error) error {
	late, ok := errors.AsType[*timeoutError](context.Cause(ctx))
	_, said := errors.AsType[*timeoutError](err)
	switch {
	case ok && errors.Is(err, context.Canceled): // callers must not take it for their own cancellation
		return fmt.Errorf("%w: %v", late, err)
	case !ok || said:
		return err
	}
	return fmt.Errorf("%w: %w", late, err)
}

// wait sleeps before the next attempt. It adds the delay that the store asked for in the last error, up to
// retryAfterMax. It returns the context's cause if that ends first.
func (a *attempts) wait(ctx context.Context, key string, last error) error {
	a.reportWait(ctx, key, last)
	backoff := retry.Backoff{Min: a.b.opts.BackoffMin, Max: a.b.opts.BackoffMax}
	pause := retry.Jitter(backoff.Delay(a.made-1), a.b.opts.Jitter())
	if e, ok := errors.AsType[*ThrottledError](last); ok {
		pause += min(e.After, retryAfterMax)
	}
	return retry.Sleep(ctx, pause)
}

// bounded retries an idempotent operation until it succeeds, fails definitely, or [attempts.spent] gives it up.
func (b *Bucket) bounded(ctx context.Context, op op, key string, r link.Request, do attempt) (failure error) {
	defer func() { failure = eof.Hide(failure) }()
	if ctx.Err() != nil {
		return fmt.Errorf("%s %s: %w", op, key, context.Cause(ctx))
	}
	a := attempts{b: b, op: op}
	var last error // of the last attempt that was sent
	for {
		err := a.try(ctx, r, do)
		switch {
		case err == nil:
			return nil
		case errors.Is(err, link.ErrDivide):
			return err
		case notSent(err) && last != nil:
			return fmt.Errorf("%s %s: %w; last error: %w", op, key, context.Cause(ctx), last)
		case notSent(err), final(err):
			return withKey(op, key, err)
		case a.spent(err):
			return fmt.Errorf("%s %s: %d attempts: %w", op, key, a.made, markUnavailable(err))
		}
		if cause := a.wait(ctx, key, err); cause != nil {
			return fmt.Errorf("%s %s: %w; last error: %w", op, key, cause, err)
		}
		last = err
	}
}

// withKey puts the operation and the key before an error, unless the store has done so.
func withKey(op op, key string, err error) error {
	prefix := fmt.Sprintf("%s %s: ", op, key)
	if strings.HasPrefix(err.Error(), prefix) {
		return err
	}
	return fmt.Errorf("%s%w", prefix, err)
}

// markUnavailable adds [ErrUnavailable] to the error of a call's last attempt, if the failure may be temporary.
func markUnavailable(err error) error {
	// A disk's errors are net.Errors too. They make the store unavailable, but waiting does not help.
	if _, system := errors.AsType[net.Error](err); system || temporary(err) {
		return fmt.Errorf("%w: %w", ErrUnavailable, err)
	}
	return err
}

// temporary reports whether a failure may end without an operator: the store throttles, fails inside, or cannot be
// reached, or the credentials cannot be renewed.
func temporary(err error) bool {
	if _, noCredentials := errors.AsType[*renewal.Error](err); noCredentials || throttled(err) {
		return true
	}
	if a, answered := AnswerOf(err); answered && (a.Status >= http.StatusInternalServerError || a.throttles()) {
		return !a.notImplemented() && !a.overQuota()
	}
	_, socket := errors.AsType[*net.OpError](err)
	_, transport := errors.AsType[*url.Error](err)
	_, late := errors.AsType[*timeoutError](err)
	closed := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, syscall.ECONNRESET)
	return socket || transport || late || closed || unanswered(err)
}

// final reports whether trying again is useless.
func final(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) || errors.Is(err, ErrKey) || errors.Is(err, ErrArchived)
}
