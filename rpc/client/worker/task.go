package worker

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// staleAfter is how long fetched entries wait for a handler before they are given back, for other workers to take.
const staleAfter = time.Second

// RetryError is a handler's error that asks for the next attempt after Delay.
type RetryError struct {
	Delay time.Duration
	Err   error // may be nil
}

func (e *RetryError) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("the handler asked for a retry after %v", e.Delay)
	}
	return e.Err.Error()
}

func (e *RetryError) Unwrap() error { return e.Err }

// errLeaseLost is the cause with which a handler's context ends.
var errLeaseLost = errors.New("the entry's lease has ended, so another worker may have it")

// task is a delivery that the worker holds.
type task struct {
	api.Delivery
	bytes   int
	fetched time.Time

	extended  time.Time               // when the lease began, or its last extension was queued
	extending bool                    // an extension is not confirmed yet
	lost      bool                    // the lease has ended, so the task gets no answer
	cancel    context.CancelCauseFunc // of its handler, while it runs

	// The handler's goroutine uses these two without the lock.
	current     atomic.Int64 // the index of the entry that the handler has
	interrupted atomic.Bool  // no further entry may begin
}

func newTask(d api.Delivery, now time.Time) *task {
	t := &task{Delivery: d, fetched: now, extended: now}
	for _, e := range d.Entries {
		t.bytes += len(e.Data)
		for _, h := range e.Headers {
			t.bytes += len(h.Key) + len(h.Value)
		}
	}
	return t
}

func (w *worker) enqueue(t *task) {
	w.queue = append(w.queue, t)
	w.queuedEntries += len(t.Entries)
	w.queuedBytes += t.bytes
}

func (w *worker) dequeue() *task {
	t := w.queue[0]
	w.queue[0] = nil
	w.queue = w.queue[1:]
	w.queuedEntries -= len(t.Entries)
	w.queuedBytes -= t.bytes
	return t
}

// dispatch gives the free handlers a task each.
func (w *worker) dispatch() {
	for len(w.running) < w.Concurrency && len(w.queue) > 0 {
		ctx, cancel := context.WithCancelCause(w.base)
		t := w.begin(cancel)
		if t == nil {
			cancel(nil)
			return
		}
		go w.work(ctx, t)
	}
}

// begin takes the next task for a handler, or returns nil. cancel ends that handler's context.
func (w *worker) begin(cancel context.CancelCauseFunc) *task {
	for len(w.queue) > 0 {
		if t := w.dequeue(); !t.lost {
			t.cancel = cancel
			w.running[t] = struct{}{}
			return t
		}
	}
	return nil
}

// work handles t, and then further tasks for as long as there are any. A panic or a lost lease ends it early.
func (w *worker) work(ctx context.Context, t *task) {
	var began time.Time
	defer func() {
		if t != nil { // the handler has not returned
			w.finish(t, t.failure(w.panicked(t, recover())), time.Since(began), false)
		}
	}()
	for t != nil {
		began = time.Now()
		answer := w.handle(ctx, t)
		t = w.finish(t, answer, time.Since(began), true)
	}
}

// handle runs the handler for a task's entries in order, until one fails or the task is interrupted.
func (w *worker) handle(ctx context.Context, t *task) api.Answer {
	for i, entry := range t.Entries {
		release := api.Answer{Receipt: t.Receipt, Outcome: api.OutcomeRelease, Next: entry.LSN}
		if i > 0 && (t.interrupted.Load() || w.caller.Err() != nil) {
			return release
		}
		t.current.Store(int64(i))
		if err := w.Handle(ctx, &t.Delivery, entry); err != nil {
			if w.isShutdown(err) {
				return release
			}
			return t.failure(err)
		}
	}
	return api.Answer{Receipt: t.Receipt, Outcome: api.OutcomeDone}
}

// isShutdown reports whether a handler's error says only that the worker is being shut down.
func (w *worker) isShutdown(err error) bool {
	ended := w.caller.Err()
	return ended != nil && (errors.Is(err, ended) || errors.Is(err, context.Cause(w.caller)))
}

// panicked logs a handler's panic, and returns it as an error. cause is nil after runtime.Goexit.
func (w *worker) panicked(t *task, cause any) error {
	if cause == nil {
		return errors.New("the handler has ended its goroutine")
	}
	lsn := t.Entries[t.current.Load()].LSN
	w.Logger.Error("panic in a handler", "log", t.Log, "lsn", lsn, "panic", cause, "stack", string(debug.Stack()))
	return fmt.Errorf("panic: %v", cause)
}

// failure returns the answer for an error at the current entry.
func (t *task) failure(err error) api.Answer {
	answer := api.Answer{Receipt: t.Receipt, Outcome: api.OutcomeRetry, Next: t.Entries[t.current.Load()].LSN, Error: err.Error()}
	if retry, ok := errors.AsType[*RetryError](err); ok {
		answer.Delay = min(max(retry.Delay, time.Microsecond), api.RetryDelayMax) // 0 would mean the growing delay
	}
	return answer
}

// finish queues the answer of a task. If its goroutine goesOn, it returns that goroutine's next task, or nil.
func (w *worker) finish(t *task, answer api.Answer, took time.Duration, goesOn bool) (next *task) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.running, t)
	w.resize(int(t.current.Load())+1, took)
	cancel := t.cancel
	t.cancel = nil // an extension that turns out late must not cancel the next task
	if !t.lost {
		w.answers.add(answer, nil)
	}
	if goesOn && !t.lost && w.caller.Err() == nil {
		next = w.begin(cancel)
	}
	if next == nil {
		cancel(nil)
	}
	firstAnswer := len(w.answers.unsent) == 1
	mayPull := w.pulls.cancel == nil && w.wanted() > 0
	if next == nil || firstAnswer || mayPull {
		select {
		case w.wake <- struct{}{}:
		default:
		}
	}
	return next
}

// release gives back a task that has not begun.
func (w *worker) release(t *task) {
	if !t.lost {
		w.answers.add(api.Answer{Receipt: t.Receipt, Outcome: api.OutcomeRelease}, nil)
	}
}

// releaseStale gives back what waits behind slow handlers. The rest of a run goes when its current entry is done,
// because an answer ends the whole delivery.
func (w *worker) releaseStale(now time.Time) {
	for len(w.queue) > 0 && now.Sub(w.queue[0].fetched) >= staleAfter {
		w.release(w.dequeue())
		w.run = 1
	}
	for t := range w.running {
		if now.Sub(t.fetched) >= staleAfter {
			t.interrupted.Store(true)
		}
	}
}

// extendLeases extends the leases of which a third has passed, and reports the progress of their tasks.
func (w *worker) extendLeases(now time.Time) {
	extend := func(t *task) {
		if t.lost || t.extending || now.Sub(t.extended) < w.Lease/3 {
			return
		}
		t.extending = true
		t.extended = now
		w.answers.add(api.Answer{Receipt: t.Receipt, Outcome: api.OutcomeWorking, Next: t.Entries[t.current.Load()].LSN}, t)
	}
	for t := range w.running {
		extend(t)
	}
	for _, t := range w.queue {
		extend(t)
	}
}

// lose cancels the handler of a task whose lease has ended, and drops its other entries.
func (t *task) lose(cause error) {
	t.lost = true
	t.interrupted.Store(true)
	if t.cancel != nil {
		t.cancel(cause)
	}
}
