// Package worker is the client's side of a subscription. It pulls deliveries, runs a handler for their entries, extends
// their leases and sends the answers.
//
// The goroutine that calls Run starts all calls, and takes their results from channels. Each busy handler has a
// goroutine, which goes from one delivery to the next by itself, because many deliveries have a single entry.
package worker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// Service is the part of logservice.Subscriptions that a worker calls.
type Service interface {
	Pull(ctx context.Context, r api.PullRequest) (api.Pulled, error)
	Answer(ctx context.Context, ref api.SubscriptionRef, answers []api.Answer) (late []int, _ error)
}

// Config configures a worker. Only Definition, Start and UntilIdle may be zero.
type Config struct {
	Service     Service
	Ref         api.SubscriptionRef
	Definition  api.SubscriptionConfig
	Start       string
	Concurrency int
	Lease       time.Duration
	UntilIdle   bool
	Logger      *slog.Logger
	// Handle handles one entry of a delivery.
	Handle func(context.Context, *api.Delivery, api.Match) error
}

const (
	// checkEvery is how often the leases and the waiting deliveries are looked at. It is well below a third of api.LeaseMin.
	checkEvery = 100 * time.Millisecond
	// answerWait bounds the wait for the last answers at a shutdown.
	answerWait = 10 * time.Second
	// The pause before a call is repeated doubles between these two. The upper one is short, because it adds to a failover.
	retryPauseMin = 50 * time.Millisecond
	retryPauseMax = time.Second
	// outageWarnAfter is how long a call fails before the user hears of it. It outlasts a failover.
	outageWarnAfter = 10 * time.Second
)

type worker struct {
	Config
	caller context.Context // its end begins the shutdown
	base   context.Context // has the caller's values, and outlasts a shutdown

	wake chan struct{} // a handler has left something for the loop to do

	mu            sync.Mutex // guards what follows
	queue         []*task    // fetched and not begun, the oldest first
	queuedEntries int
	queuedBytes   int
	running       map[*task]struct{}
	run           int // see resize

	pulls   pulls
	answers answers

	stopping bool
	err      error // the first that has ended the worker
}

// Run works until ctx ends, the subscription is finished, or a call fails for good. No handler is running when it returns.
func Run(ctx context.Context, c Config) error {
	c.Logger = c.Logger.With("subscription", c.Ref.Name, "source", c.Ref.Log+c.Ref.Prefix)
	base, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	w := &worker{
		Config: c, caller: ctx, base: base,
		running: map[*task]struct{}{}, wake: make(chan struct{}, 1), run: 1,
		pulls:   pulls{results: make(chan pullResult, 1)},
		answers: answers{results: make(chan answerResult, answerCallsMax)},
	}
	w.loop(cancel)
	return w.err
}

// loop handles events until the worker has stopped. abort cancels the calls in flight.
func (w *worker) loop(abort func()) {
	var check, giveUp <-chan time.Time
	shutdown := w.caller.Done()
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		if w.caller.Err() != nil { // first, so that no handler begins after it
			shutdown = nil
			w.stop(nil)
		}
		w.dispatch()
		w.sendAnswers()
		w.pull()

		holds := len(w.running) > 0 || len(w.queue) > 0
		if holds && check == nil {
			check = time.After(checkEvery)
		}
		onlyAnswersLeft := w.stopping && !holds && w.pulls.cancel == nil
		if onlyAnswersLeft && w.answers.unconfirmed == 0 {
			return
		}
		if onlyAnswersLeft && giveUp == nil {
			giveUp = time.After(answerWait)
		}

		linger := w.answers.linger
		w.mu.Unlock()
		select {
		case <-shutdown:
			w.mu.Lock()
		case <-w.wake:
			w.mu.Lock()
		case r := <-w.pulls.results:
			w.mu.Lock()
			w.pulled(r)
		case r := <-w.answers.results:
			w.mu.Lock()
			w.answered(r)
		case <-linger:
			w.mu.Lock()
			w.answers.linger = nil
			w.answers.due = true
		case now := <-check:
			w.mu.Lock()
			check = nil
			w.releaseStale(now)
			w.extendLeases(now)
		case <-giveUp:
			w.mu.Lock()
			w.stop(fmt.Errorf("%w: %v: %d answers were not confirmed within %v, so their entries may come again",
				api.ErrUncertain, w.Ref, w.answers.unconfirmed, answerWait))
			abort()
		}
	}
}

// stop begins the shutdown. It may be called again, and keeps the first error.
func (w *worker) stop(err error) {
	if w.err == nil {
		w.err = err
	}
	if w.stopping {
		return
	}
	w.stopping = true
	w.endPull()
	for t := range w.running {
		t.interrupted.Store(true)
	}
	for len(w.queue) > 0 {
		w.release(w.dequeue())
	}
}

// persist repeats a call for as long as it fails for a reason that passes, or until ctx ends.
func (w *worker) persist(ctx context.Context, call func() error) error {
	var failingSince time.Time
	warned := false
	for pause := retryPauseMin; ; pause = min(2*pause, retryPauseMax) {
		err := call()
		busy, isBusy := errors.AsType[*api.BusyError](err)
		if !isBusy && !errors.Is(err, api.ErrUnavailable) && !errors.Is(err, api.ErrUncertain) {
			return err
		}
		if failingSince.IsZero() {
			failingSince = time.Now()
		}
		if !warned && time.Since(failingSince) >= outageWarnAfter {
			warned = true
			w.Logger.Warn("the subscription is unavailable; the worker keeps trying", "err", err)
		}
		wait := retry.Jitter(pause, rand.Float64())
		if isBusy {
			wait = max(wait, min(busy.RetryAfter, retryPauseMax))
		}
		if err := retry.Sleep(ctx, wait); err != nil {
			return err
		}
	}
}
