package segment

import (
	"context"

	"github.com/wpd-io/wpd/internal/limits/fairqueue"
)

// Reserve waits for buffer space for a batch of n bytes. Flows take turns in Options.Backlog. Every Append needs a
// Reserve or TryReserve first. If no Append follows, call Unreserve.
// Errors: the context's; those of Append if the chain ends during the wait.
func (w *Writer) Reserve(ctx context.Context, flow fairqueue.Flow, n int) error {
	if w.TryReserve(n) {
		return nil
	}
	// An ended chain frees no space while its store hangs.
	waiting, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(w.live, cancel)()
	if w.acquire(waiting, flow, int64(n+w.overhead)) {
		return nil
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return w.Err()
}

// acquire reports whether it got the bytes before ctx ended.
func (w *Writer) acquire(ctx context.Context, flow fairqueue.Flow, bytes int64) bool {
	if w.opts.Backlog.Acquire(ctx, flow, bytes) != nil {
		return false
	}
	if w.room.Acquire(ctx, bytes) != nil {
		w.opts.Backlog.Release(bytes)
		return false
	}
	w.opts.Metrics.buffered.Add(float64(bytes))
	return true
}

// TryReserve is Reserve without waiting. It reports whether there was space.
func (w *Writer) TryReserve(n int) bool {
	bytes := int64(n + w.overhead)
	if !w.opts.Backlog.TryAcquire(bytes) {
		return false
	}
	if !w.room.TryAcquire(bytes) {
		w.opts.Backlog.Release(bytes)
		return false
	}
	w.opts.Metrics.buffered.Add(float64(bytes))
	return true
}

// Unreserve gives back what Reserve got.
func (w *Writer) Unreserve(n int) {
	bytes := int64(n + w.overhead)
	w.release(bytes)
	w.opts.Backlog.Release(bytes)
}

func (w *Writer) release(n int64) {
	w.room.Release(n)
	w.opts.Metrics.buffered.Sub(float64(n))
}

// leaveBacklogLocked ends a fragment's count in Options.Backlog.
func (w *Writer) leaveBacklogLocked(f *filling) {
	w.opts.Backlog.Release(f.backlog)
	f.backlog = 0
}
