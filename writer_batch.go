package wpd

import (
	"context"
	"errors"
	"fmt"
)

// AppendBatchAsync is like AppendBatch, but returns before the batch is durable, as AppendAsync does.
// Pending.Ack has the outcome, and the next Flush or Close also returns the first error. Up to 256 batches
// are in flight together, with or without IfTail.
//
// A caller that computes its LSNs in advance passes IfTail(n), IfTail(n+len(entries)), and so on. Each such
// batch relies on those before it. So once one has failed, the writer refuses all later appends with IfTail,
// even if their LSN happens to be the tail. They get ErrStopped, until Flush has reported the failure. So do a
// Trim and a snapshot beyond the failed batch's LSN. Appends without IfTail continue, unless the writer has
// StopOnError.
func (w *Writer) AppendBatchAsync(ctx context.Context, entries []Entry, opts ...AppendOption) *Pending {
	return w.queueBatch(ctx, entries, makeOptions(opts), true)
}

// queueBatch queues entries as one batch, behind all earlier appends.
func (w *Writer) queueBatch(ctx context.Context, entries []Entry, o appendOptions, async bool) *Pending {
	b, err := w.makeBatch(entries, o)
	if err == nil && !async {
		err = ctx.Err()
	}
	if err != nil {
		return w.refuseBatch(err, o, async)
	}
	b.async = async
	call := w.traceCall(ctx)
	if err := w.admit(ctx, b.cost); err != nil {
		call.refused(err)
		return w.refuseBatch(err, o, async)
	}
	w.mu.Lock()
	if err := w.refusalLocked(o); err != nil {
		w.mu.Unlock()
		w.release(b.cost)
		call.refused(err)
		return w.refuseBatch(err, o, async)
	}
	call.joined(b, 0)
	b.round = w.failures.round
	w.batcher.push(b)
	w.mu.Unlock()
	w.signal()
	return &Pending{batch: b, count: len(entries)}
}

// refusal returns why the writer takes no append with these options now, or nil.
func (w *Writer) refusal(o appendOptions) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.refusalLocked(o)
}

func (w *Writer) refusalLocked(o appendOptions) error {
	if w.err == nil && o.conditional {
		return w.failedCondition.refusal
	}
	return w.err
}

func (w *Writer) makeBatch(entries []Entry, o appendOptions) (*batch, error) {
	if o.conditional && o.ifTail == 0 {
		return nil, fmt.Errorf("%w: IfTail(0); the tail of an empty log is 1", ErrInvalid)
	}
	if err := checkNotCopied(entries...); err != nil && !o.endsValue {
		return nil, err
	}
	b, err := w.batcher.atomicBatch(entries)
	if err != nil {
		return nil, err
	}
	b.ifTail = o.ifTail
	if o.awaitsChunks {
		b.turn = make(chan struct{}, 1)
	}
	return b, nil
}

// refuseBatch returns the Pending of a batch that was not queued.
func (w *Writer) refuseBatch(err error, o appendOptions, async bool) *Pending {
	w.mu.Lock()
	defer w.mu.Unlock()
	if errors.Is(w.err, ErrStopped) { // this batch's own fault must not hide the first refusal
		err = w.err
	}
	if async {
		w.failures.addNow(err)
	}
	if async && o.conditional {
		w.stopConditionsLocked(o.ifTail, err)
	}
	w.refuseLocked(err)
	return failed(err)
}

// stopConditionsLocked refuses further conditional appends until the next Flush. Another writer may have
// appended just as many entries as the failed batch had, and the next batch's condition would then hold.
func (w *Writer) stopConditionsLocked(ifTail LSN, cause error) {
	if w.failedCondition.cause == nil {
		refusal := fmt.Errorf("%w; appends with IfTail are refused until Flush has reported that", stoppedBy(cause))
		w.failedCondition = failedCondition{ifTail: ifTail, cause: cause, refusal: refusal}
	}
}

// failedCondition is the first conditional batch of AppendBatchAsync that has failed. The zero value is none.
type failedCondition struct {
	ifTail  LSN // the caller's computed LSNs are wrong from here on
	cause   error
	refusal error // for the calls that rely on those LSNs
}

// joinedWith adds the cause to the error that a Flush returns, if that is another.
func (c failedCondition) joinedWith(err error) error {
	if c.cause == nil || errors.Is(err, c.cause) {
		return err
	}
	return errors.Join(err, c.cause)
}
