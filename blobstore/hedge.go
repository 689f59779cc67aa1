package blobstore

import (
	"context"
	"errors"
	"io/fs"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// reply is the result of one request. A create has only err.
type reply struct {
	data []byte
	size int64
	err  error
}

// definite reports whether the reply ends an attempt: another request could not do better.
func (r reply) definite() bool { return r.err == nil || final(r.err) }

// createOnce is one attempt of a create. Hedged requests carry the same bytes, so it does not matter which is stored:
// the others find an identical object.
func (b *Bucket) createOnce(ctx context.Context, t *link.Transfer, writes *keyWrites, key string, parts [][]byte) error {
	return b.hedged(ctx, t, opCreate, Size(parts), func(ctx context.Context) reply {
		return reply{err: writes.send(func() error { return b.raw.Create(ctx, key, parts) })}
	}).err
}

// hedged makes one attempt: a first request, and more if that is slow or stuck. The first definite reply counts. If
// requests only fail or hang, the attempt ends with the first failure, and the retry policy takes over. All requests
// have ended when hedged returns.
//
// The first request runs on the caller's goroutine, so an attempt that is not slow costs only its timers.
func (b *Bucket) hedged(ctx context.Context, t *link.Transfer, o op, bytes int64, send func(context.Context) reply) reply {
	policy := b.hedges.of(o, bytes)
	if policy == nil {
		return send(ctx)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	h := &hedgedAttempt{b: b, op: o, transfer: t, policy: policy, send: send, cancel: cancel, pending: 1}
	start := time.Now()
	slow, stuck := policy.begin()
	var stops []func()
	if slow > 0 {
		stops = append(stops, h.after(slow, func() { h.hedgeSlow(ctx, slow) }))
	}
	stops = append(stops, h.after(stuck, func() { h.hedgeWhileStuck(ctx, stuck) }))

	h.finish(send(ctx), "first")
	<-ctx.Done() // if the first has failed, a hedge may still succeed
	for _, stop := range stops {
		stop()
	}
	h.running.Wait()

	if h.hedged {
		b.metrics.hedged(o, h.outcome())
	}
	if h.result.err == nil {
		policy.record(time.Since(start))
	}
	return h.result
}

// hedgedAttempt is the state that the requests of one attempt share.
type hedgedAttempt struct {
	b        *Bucket
	op       op
	transfer *link.Transfer
	policy   *hedgePolicy
	send     func(context.Context) reply
	cancel   context.CancelFunc // ends the attempt
	running  sync.WaitGroup     // timers and hedges

	mu      sync.Mutex
	pending int    // requests without a reply
	hedged  bool   // a hedge was sent
	stuck   bool   // the first request is overdue
	winner  string // "first", "second", or "" while no reply was definite
	result  reply  // the winner's, or else the first failure
}

// after runs f after d, unless stop is called before.
func (h *hedgedAttempt) after(d time.Duration, f func()) (stop func()) {
	h.running.Add(1)
	timer := time.AfterFunc(d, func() {
		defer h.running.Done()
		f()
	})
	return func() {
		if timer.Stop() {
			h.running.Done()
		}
	}
}

// awaitLink waits while the first request merely queues on the link. delay is the time after which it was to be hedged.
func (h *hedgedAttempt) awaitLink(ctx context.Context, delay time.Duration) {
	for ctx.Err() == nil && h.transfer.Queued(delay/2) && !h.crawlsUnhedged() {
		_ = retry.Sleep(ctx, delay/4) // the loop checks ctx
	}
}

// crawlsUnhedged allows one hedge for a transfer that crawls. If that crawls too, the link is the cause.
func (h *hedgedAttempt) crawlsUnhedged() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.hedged && h.transfer.Crawls()
}

// hedgeSlow sends a hedge, unless the store throttles: more requests would then make it slower.
func (h *hedgedAttempt) hedgeSlow(ctx context.Context, slow time.Duration) {
	h.awaitLink(ctx, slow)
	if throttling := h.b.limiter(h.op).on.Load(); throttling {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.stuck {
		h.hedgeLocked(ctx, hedgeReserve)
	}
}

// hedgeWhileStuck sends a hedge at intervals, until the attempt ends. It does so even while the store throttles,
// because a stuck request may hold the only free slot. The hedge takes a new connection, since the idle ones may be
// as dead as the first request's.
func (h *hedgedAttempt) hedgeWhileStuck(ctx context.Context, every time.Duration) {
	ctx = storecall.WithNewConnection(ctx)
	for ctx.Err() == nil {
		h.awaitLink(ctx, every)
		h.mu.Lock()
		h.stuck = true
		if failed := h.result.err != nil; failed {
			h.cancel()
		}
		pause := every
		if !h.hedgeLocked(ctx, 0) {
			pause /= 4 // another attempt may give its hedge back
		}
		h.mu.Unlock()
		_ = retry.Sleep(ctx, pause) // the loop checks ctx
	}
}

// hedgeLocked starts another request, if the attempt goes on and that leaves keep in the budget. It reports whether it did.
func (h *hedgedAttempt) hedgeLocked(ctx context.Context, keep float64) bool {
	if ctx.Err() != nil || !h.policy.spend(keep) {
		return false
	}
	h.hedged = true
	h.pending++
	stuck := h.stuck
	h.running.Go(func() {
		s := h.b.limiter(h.op).force()
		start := time.Now()
		r := h.send(withArrival(ctx, nil))
		s.release(verdictOf(r.err, false))
		h.b.metrics.done(h.op, r.err, time.Since(start))
		if stuck && r.err == nil {
			h.policy.refund() // it has taken the place of a retry
		}
		h.finish(r, "second")
	})
	return true
}

// finish records a request's reply, and ends the attempt unless another request is still worth waiting for.
func (h *hedgedAttempt) finish(r reply, who string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending--
	switch {
	case h.winner != "":
	case r.definite():
		h.winner = who
		h.result = r
	case keyBusy(r.err) && h.pending > 0:
		return // the store is running the other request, and would refuse a retry too
	case h.result.err == nil:
		h.result = r
	}
	if h.winner != "" || h.pending == 0 || h.stuck {
		h.cancel()
	}
}

// outcome is the metrics' label for an attempt that has ended.
func (h *hedgedAttempt) outcome() string {
	if h.winner == "" || errors.Is(h.result.err, fs.ErrExist) {
		return "neither"
	}
	return h.winner
}
