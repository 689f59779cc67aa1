package logcall

import (
	"context"
	"errors"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// class is a set of classes of errors.
type class uint8

const (
	moved       class = 1 << iota // another node writes the log
	unavailable                   // the call had no effect, and is not busy
	busy                          // the client must slow down
	closed                        // the node is stopping
	uncertain                     // the call may have had its effect
	canceled                      // a context ended
	expired                       // the log does not know the producer
	lasting                       // entries are lost or the caller is refused, whatever the error wraps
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
	add(canceled, errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded))
	add(expired, errors.Is(err, api.ErrUnknownProducer))
	add(lasting, errs.Has[*api.DataLossError](err) || errors.Is(err, api.ErrNotAllowed) || errors.Is(err, api.ErrForbidden))
	return c
}

// Policy says after which errors a kind of call is made again, and how soon.
type Policy struct {
	retry class
	never class // overrides retry for an error of several classes
	pause func(n int) time.Duration
}

var (
	routePause  = retry.Backoff{Min: 5 * time.Millisecond, Max: 200 * time.Millisecond}.Delay
	appendPause = retry.Backoff{Min: 10 * time.Millisecond, Max: 500 * time.Millisecond}.Jittered
	cursorPause = retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}.Jittered
	firstPause  = retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}.Delay
)

func every(d time.Duration) func(int) time.Duration { return func(int) time.Duration { return d } }

// The policies of all kinds of calls.
var (
	// AtWriter is for a call or batch whose client does the other retries.
	AtWriter = Policy{retry: moved, pause: routePause}
	// Post is for an HTTP append without a producer, which would be stored twice.
	Post = Policy{retry: moved | unavailable | closed, never: uncertain, pause: routePause}
	// RepeatablePost is for all other requests of the HTTP API.
	RepeatablePost = Policy{retry: moved | unavailable | closed | uncertain, pause: routePause}
	// OvertakingPost is for an HTTP append that may have overtaken its producer's first one.
	OvertakingPost = Policy{retry: expired, pause: firstPause}
	// Watch is for the call that waits for a log's next entry on behalf of live HTTP readers.
	// They wait through an outage.
	Watch = Policy{retry: moved | unavailable | busy | closed | canceled, never: uncertain | lasting, pause: every(100 * time.Millisecond)}
	// FollowEntries is for a follower's read of /v1/entries, which waits through an outage too.
	// A node that is short of memory ends the read instead.
	FollowEntries = Policy{retry: moved | unavailable | closed | canceled, never: busy | uncertain | lasting, pause: every(time.Second)}
	// RemoteRead is for a read at a journal log's writer. This node serves the next attempt.
	RemoteRead = Policy{retry: moved | unavailable | busy | closed, pause: routePause}
	// Follow is for opening a following read again, which waits for a take-over.
	Follow = Policy{retry: unavailable | busy, pause: routePause}
	// Cursor is for a cursor call that must not take effect twice.
	Cursor = Policy{retry: unavailable | busy, pause: cursorPause}
	// RepeatableCursor is for the other cursor calls.
	RepeatableCursor = Policy{retry: unavailable | busy | uncertain, pause: cursorPause}
	// OpenStream is for opening the producer of a streaming append, or checking it.
	OpenStream = Policy{retry: moved | unavailable | uncertain | canceled, never: busy, pause: appendPause}
	// Resend is for the batches of a streaming append, whose client is slowed down by flow control.
	Resend = resend

	borrow = Policy{retry: moved | unavailable | uncertain | canceled | expired, never: busy, pause: appendPause} // Once
	resend = Policy{retry: moved | unavailable | uncertain | canceled | busy, pause: appendPause}                 // Send
)

// Retries reports whether the call may be made again after err.
func (p Policy) Retries(err error) bool {
	c := classOf(err)
	return c&p.retry != 0 && c&p.never == 0
}

// Pause returns the pause after attempt n, counted from 0.
func (p Policy) Pause(n int) time.Duration { return p.pause(n) }

// Sleep waits out Pause(n). It returns the context's cause if ctx has ended.
func (p Policy) Sleep(ctx context.Context, n int) error { return retry.Sleep(ctx, p.pause(n)) }

// Do calls try until it succeeds, or fails in a way that p does not retry. Between attempts
// it calls wait, which pauses, or returns the error to give up with.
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
