package wpd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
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

// ErrStopped means that an append was refused because of an earlier failure, either of an append by a Writer
// with ProducerID or StopOnError, or of a conditional batch: see Writer.AppendBatchAsync. Any Writer also stops if
// the outcome of its atomic append stays unknown. Nothing was stored. The message includes the earlier error.
var ErrStopped = errors.New("the writer has stopped at an earlier error")

// StopOnError ends the writer at its first refused append, so that the log gets a prefix of the
// writer's entries. Earlier appends still run to completion.
// Later ones fail with ErrStopped, even if they were in flight already.
//
// Every refusal counts, including a *TailError and a context that ended before the entry was
// buffered. A context that ends later does not, because the writer still sends the entry.
func StopOnError() WriterOption { return func(o *writerOptions) { o.stopOnError = true } }

// ContinueOnError lets a writer with ProducerID go on after a refused append, as one without a name does. It is for
// a program that uses the name only to fence, and does not resume at Writer.Stored. StopOnError overrides it.
func ContinueOnError() WriterOption { return func(o *writerOptions) { o.continueOnError = true } }

// stopsAt reports whether the refusal of an append ends the writer. A failed condition is an answer that its caller
// expects. So is the ErrStopped of the conditional appends that follow it.
func (w *Writer) stopsAt(refusal error) bool {
	failedCondition := errs.Has[*TailError](refusal) || errors.Is(refusal, ErrStopped)
	return w.stopOnError || w.stopOnRefusal && !failedCondition
}

// stoppedBy does not wrap the cause: a caller that repeats an append after a *TailError or a
// *BusyError would never end.
func stoppedBy(cause error) error { return fmt.Errorf("%w: %v", ErrStopped, cause) }

// refuse returns the error of an append that has joined no batch.
func (w *Writer) refuse(err error) error {
	err = w.client.explain(err)
	w.mu.Lock()
	defer w.mu.Unlock()
	if errors.Is(w.err, ErrStopped) {
		return w.err
	}
	w.refuseLocked(err)
	return err
}

func (w *Writer) refuseLocked(err error) {
	if w.stopsAt(err) {
		w.stopLocked(stoppedBy(err))
		w.signal()
	}
}

// failLocked settles a batch in flight that is not sent again. If the writer stops at it, all later batches
// fail too. After a conditional batch of AppendBatchAsync, the later conditional ones do.
func (w *Writer) failLocked(failed *batch, err error) {
	w.settleLocked(failed, api.Ack{}, err)
	switch {
	case w.stopsAt(err):
		stopped := stoppedBy(failed.err)
		w.stopLocked(stopped)
		w.batcher.closeBatch()
		w.failLaterLocked(failed, stopped, func(*batch) bool { return true })
	case failed.async && failed.conditional():
		w.stopConditionsLocked(failed.ifTail, failed.err)
		w.failLaterLocked(failed, w.failedCondition.refusal, (*batch).conditional)
	}
}

// failLaterLocked settles the batches behind a failed one that depend on it. The log takes none of
// them without the sequence numbers of the failed one.
func (w *Writer) failLaterLocked(failed *batch, stopped error, depends func(*batch) bool) {
	p, c := &w.pipeline, &w.batcher
	for _, b := range p.flight[slices.Index(p.flight, failed)+1:] {
		if !depends(b) {
			continue
		}
		// An attempt that is still in transit must not meet a new writer of this producer.
		p.uncertain = p.uncertain || b.unknown
		switch {
		case b.settled:
		case b.unknown && errors.Is(failed.err, ErrUncertain):
			w.settleLocked(b, api.Ack{}, failed.err)
		default:
			w.settleLocked(b, api.Ack{}, stopped)
		}
	}
	for _, b := range c.queue {
		if depends(b) {
			w.settleLocked(b, api.Ack{}, stopped)
		}
	}
	c.queue = slices.DeleteFunc(c.queue, depends)
}

// A log can lose a producer's last entries when an operator restores an older backup, or accepts
// the loss of journals. The Writer must then stop: more entries would hide the hole from a program
// that resumes at Writer.Stored.

// fenceCheckWait bounds the check for lost entries of a writer that is fenced anyway.
const fenceCheckWait = 5 * time.Second

// showsLoss reports whether a refusal says that the log has fewer of the producer's entries than
// it has acknowledged.
func (p *pipeline) showsLoss(answer error) bool {
	s, ok := errors.AsType[*SequenceError](answer)
	return ok && s.Last < p.acked
}

// mayBeLost reports whether the log may have forgotten the producer because it has lost all its
// entries, and not because it was idle.
func (p *pipeline) mayBeLost() bool {
	return p.forgotten && p.lastAck.To != 0
}

// endIfLost ends the writer if the log has lost its last acknowledged entry. o is the answer
// to reopen.
func (w *Writer) endIfLost(ctx context.Context, o api.Opened) (ended bool) {
	w.mu.Lock()
	p := &w.pipeline
	ack := p.lastAck
	certain := !p.forgotten && o.Last < p.acked
	doubt := p.mayBeLost()
	w.mu.Unlock()
	if !certain && !doubt {
		return false
	}
	err := w.checkStored(ctx, ack)
	if certain && !errs.Has[*DataLossError](err) {
		err = w.lossOf(ack.From, ack.To) // the log cannot tell the whole range, for example after a trim
	}
	if err == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if errs.Has[*DataLossError](err) {
		w.endLostLocked(err)
	} else {
		w.endLocked(err, false)
	}
	return true
}

func (w *Writer) endLostLocked(loss error) {
	for _, b := range w.pipeline.flight {
		b.unknown = false // it follows a lost entry, so the log does not have it
	}
	w.endLocked(fmt.Errorf("the writer has ended, because entries that it appended are lost: %w", loss), false)
}

// endRefusedLocked ends the writer after a final refusal. Two refusals may come from a restore: it
// can lose a named producer with all its entries, and it fences exclusive writers. The caller must
// then learn of its lost entries too. The lock is released during that check.
func (w *Writer) endRefusedLocked(ctx context.Context, refusal error) {
	ack := w.pipeline.lastAck
	fenced, _ := errors.AsType[*FencedError](refusal)
	check := ack.To != 0 && errors.Is(refusal, ErrUnknownProducer)
	if fenced != nil && fenced.What == "generation" && ack.Incarnation != 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, fenceCheckWait)
		defer cancel()
		check = true
	}
	if check {
		w.mu.Unlock()
		err := w.checkStored(ctx, ack)
		w.mu.Lock()
		if errs.Has[*DataLossError](err) {
			w.endLostLocked(fmt.Errorf("%w (%w)", err, refusal))
			return
		}
	}
	w.endLocked(refusal, !isGone(refusal))
}

// checkStored returns a *DataLossError if the last entry of an acknowledged batch is lost.
// It asks until it has an answer, or ctx ends.
func (w *Writer) checkStored(ctx context.Context, ack api.Ack) error {
	last := ack.To - 1
	for n := 0; ; n++ {
		// A log that was recovered from a backup can be shorter, and AtLeast would wait for it.
		tail, _, err := w.service.Tail(ctx, w.log, api.Level{Linearizable: true})
		if err == nil && tail <= last {
			return w.lossOf(tail, ack.To)
		}
		if err == nil {
			_, _, err = w.service.Tail(ctx, w.log, api.Level{AtLeast: last, Uploaded: true, Incarnation: ack.Incarnation})
		}
		if beyond, ok := errors.AsType[*BeyondTailError](err); ok && beyond.Restored {
			return w.lossOf(beyond.Tail, ack.To) // new entries have taken these LSNs
		}
		if err == nil || errs.Has[*DataLossError](err) || kindOf(err) != retryable {
			return err
		}
		if retry.Sleep(ctx, backoff.Jittered(n)) != nil {
			return ErrClosed
		}
	}
}

func (w *Writer) lossOf(from, to LSN) error {
	return &DataLossError{Log: w.log, From: from, To: to, Object: "unknown", Err: errors.New("the log no longer has the entries that had these LSNs, and may lack earlier ones")}
}
