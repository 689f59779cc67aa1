package wpd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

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
