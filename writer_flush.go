package wpd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
)

// Flush waits until every earlier append has its outcome. It returns the first error, other than ErrStored, of
//
//   - the appends that it has waited for, whichever goroutine made them;
//   - the asynchronous appends since the last Flush, and the appends whose caller had stopped waiting.
//
// A writer that has ended returns Err if there is no such error. If ctx ends first, the error matches both
// ErrUncertain and ctx.Err(), and Flush may be called again. An AppendValue counts as earlier only once all its
// chunks are stored.
//
// While the writer is open, an error that one Flush has returned is not returned by those that begin later.
// Goroutines that share a writer therefore need their Pendings, or StopOnError, to be sure of their own entries.
func (w *Writer) Flush(ctx context.Context) error {
	w.mu.Lock()
	waiting := w.unsettledLocked()
	earlier := w.failures.first
	ended := cmp.Or(w.err, w.client.refusal())
	round := w.failures.endRound()
	w.mu.Unlock()
	if err := w.awaitSettled(ctx, waiting); err != nil {
		return fmt.Errorf("flush: %w: %w", ErrUncertain, err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.failures.reported(round)
	err := cmp.Or(earlier, firstFailure(waiting), ended)
	if w.failures.first == nil { // conditional appends may go on, so the caller must learn why they had stopped
		err = w.failedCondition.joinedWith(err)
		w.failedCondition = failedCondition{}
	}
	return err
}

// awaitEarlier waits until every earlier append has its outcome. A call that does not travel through the
// writer's pipeline begins with it, so that it does not overtake them. The error is that of ctx.
func (w *Writer) awaitEarlier(ctx context.Context) error {
	w.mu.Lock()
	waiting := w.unsettledLocked()
	w.mu.Unlock()
	return w.awaitSettled(ctx, waiting)
}

// awaitAppendsBefore is awaitEarlier for a call that only concerns the entries before an LSN. It does not wait
// if those are known to be durable. It fails with ErrStopped if the caller takes a failed batch for one of them.
func (w *Writer) awaitAppendsBefore(ctx context.Context, lsn LSN) error {
	w.mu.Lock()
	durable := max(w.openedAt, w.pipeline.lastAck.To)
	w.mu.Unlock()
	if lsn > durable {
		if err := w.awaitEarlier(ctx); err != nil {
			return fmt.Errorf("%w: wait for the writer's earlier appends: %w", ErrUnavailable, err)
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if failed := w.failedCondition; failed.cause != nil && lsn > failed.ifTail {
		return cmp.Or(w.err, fmt.Errorf("%w; the batch for LSN %d is not stored, so call Flush first", stoppedBy(failed.cause), failed.ifTail))
	}
	return nil
}

// unsettledLocked closes the open batch, and returns the batches without an outcome, in order.
func (w *Writer) unsettledLocked() []*batch {
	w.batcher.closeBatch()
	all := slices.Concat(w.pipeline.flight, w.batcher.queue, w.asyncValues)
	return slices.DeleteFunc(all, func(b *batch) bool { return b.settled })
}

func (w *Writer) awaitSettled(ctx context.Context, batches []*batch) error {
	w.signal()
	for _, b := range batches {
		select {
		case <-b.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// firstFailure takes settled batches.
func firstFailure(batches []*batch) error {
	for _, b := range batches {
		if isFailure(b.err) {
			return b.err
		}
	}
	return nil
}

func isFailure(outcome error) bool { return outcome != nil && !errors.Is(outcome, ErrStored) }

// await returns the LSN of entry i of a batch, for a caller that has no Pending. If ctx ends first, it
// leaves the outcome to Flush and Close.
func (w *Writer) await(ctx context.Context, b *batch, i int) (LSN, error) {
	lsn, err := b.wait(ctx, i)
	if errors.Is(err, ErrUncertain) && ctx.Err() != nil {
		w.abandon(b)
	}
	return lsn, err
}

// abandon makes Flush and Close report the failure of a batch whose caller has stopped waiting.
func (w *Writer) abandon(b *batch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b.abandoned = true
	if b.settled && isFailure(b.err) {
		w.failures.add(b.round, b.err)
	}
}

// failures holds the errors that no caller is waiting for, until a Flush has returned them. Each Flush ends
// a round of appends, and answers only for that round and the earlier ones. It is not safe for concurrent
// use.
type failures struct {
	round uint64 // of the appends that are made now

	first       error
	latest      error // the first of latestRound
	latestRound uint64
}

func (f *failures) add(round uint64, err error) {
	if f.first == nil {
		f.first = err
	}
	if f.latest == nil || round > f.latestRound {
		f.latest = err
		f.latestRound = round
	}
}

// addNow adds the error of an append that is refused at once.
func (f *failures) addNow(err error) { f.add(f.round, err) }

// endRound returns the round that has ended.
func (f *failures) endRound() uint64 {
	f.round++
	return f.round - 1
}

// reported drops the errors up to a round.
func (f *failures) reported(round uint64) {
	if f.latestRound <= round {
		f.latest = nil
	}
	f.first = f.latest
}
