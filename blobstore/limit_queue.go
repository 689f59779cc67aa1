package blobstore

import (
	"errors"
	"fmt"
	"slices"
)

// waiter is a request that waits for its turn.
type waiter struct {
	ready    chan struct{} // closed under mu, once it is counted as in flight
	inFlight int64         // requests in flight at that time, including this one
}

// enter counts a request as in flight, and returns the new count. At the limit it queues a waiter instead.
func (l *limiter) enter() (inFlight int64, w *waiter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.on.Load() || len(l.waiting) == 0 && l.belowLimitLocked() {
		return l.inFlight.Add(1), nil
	}
	w = &waiter{ready: make(chan struct{})}
	l.waiting = append(l.waiting, w)
	l.waits.Inc()
	return 0, w
}

// leave removes a waiter from the queue. If the waiter has just been given a slot, the slot goes to the next one.
func (l *limiter) leave(w *waiter) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if i := slices.Index(l.waiting, w); i >= 0 {
		l.waiting = slices.Delete(l.waiting, i, i+1)
		return
	}
	l.inFlight.Add(-1)
	l.nextLocked()
}

func (l *limiter) belowLimitLocked() bool { return l.inFlight.Load() < int64(l.limit) }

// nextLocked gives slots to queued requests, as far as the limit allows.
func (l *limiter) nextLocked() {
	n := 0
	for n < len(l.waiting) && (!l.on.Load() || l.belowLimitLocked()) {
		w := l.waiting[n]
		w.inFlight = l.inFlight.Add(1)
		close(w.ready)
		n++
	}
	l.waiting = slices.Delete(l.waiting, 0, n)
}

// notSentError is returned for a request whose turn did not come before its
// context ended.
type notSentError struct {
	why   string
	cause error
}

func (e *notSentError) Error() string {
	return fmt.Sprintf("nothing was sent, %s: %v", e.why, e.cause)
}

func (e *notSentError) Unwrap() error { return e.cause }

func notSent(err error) bool {
	_, ok := errors.AsType[*notSentError](err)
	return ok
}
