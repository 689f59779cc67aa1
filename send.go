package wpd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/wal/api"
)

// backoff gives the pause before a round of retries. Its limit keeps the writer
// from noticing late that the service is back.
var backoff = retry.Backoff{Min: 2 * time.Millisecond, Max: time.Second}

// step is what run does next.
type step int

const (
	stepWait step = iota
	stepSend
	stepRetry
	stepReopen
	stepEnd
)

// run sends the writer's batches. No other goroutine calls the service for them, or decides the
// outcome of a batch that was not acknowledged. It returns when the writer is closed and all
// batches are settled, when nothing more can be stored, or when ctx ends.
func (w *Writer) run(ctx context.Context) {
	defer close(w.ended)
	defer w.cancel()
	defer w.timer.Stop()
	defer context.AfterFunc(ctx, w.signal)()
	for ctx.Err() == nil {
		switch b, next := w.nextStep(); next {
		case stepSend:
			w.send(ctx, b)
		case stepRetry:
			w.decideRetries(ctx)
		case stepReopen:
			w.reopen(ctx)
		case stepEnd:
			return
		case stepWait:
			<-w.wake // the timer and ctx signal too, which saves a select for each batch
		}
	}
	w.mu.Lock()
	cause := ErrClosed
	if errors.Is(w.err, ErrClosed) {
		cause = w.err // it may say why the node has ended
	}
	w.endLocked(cause, false)
	w.mu.Unlock()
}

// lingered makes the open batch due.
func (w *Writer) lingered() {
	w.mu.Lock()
	w.batcher.due = w.batcher.open != nil
	w.mu.Unlock()
	w.signal()
}

func (w *Writer) nextStep() (*batch, step) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p, c := &w.pipeline, &w.batcher
	switch {
	case w.err != nil && len(p.flight) == 0 && c.empty():
		return nil, stepEnd
	case p.roundFailed && p.outstanding > 0:
		return nil, stepWait
	case p.roundFailed:
		return nil, stepRetry
	case p.reopen && (len(p.flight) > 0 || !c.empty()):
		return nil, stepReopen
	}
	b := p.unsent()
	if b == nil && !p.full() && !w.yieldToAtomicLocked() {
		if b = c.take(len(p.flight) == 0); b != nil {
			p.number(b)
			p.next = len(p.flight)
		}
	}
	if b == nil {
		return nil, stepWait
	}
	b.answer, b.sent = nil, time.Now()
	p.outstanding++
	return b, stepSend
}

// send makes one attempt. From nextStep until the answer, only run's goroutine uses b.encoded.
func (w *Writer) send(ctx context.Context, b *batch) {
	err := b.encode(w.limits)
	if err != nil {
		w.answered(b, api.Ack{}, fmt.Errorf("%w: a batch can't be read back: %w", ErrInvalid, err), false)
		return
	}
	r := api.AppendRequest{Log: w.log, Batch: b.encoded, IfTail: b.ifTail, ReadyBytes: w.submit(b)}
	span := b.trace.attempt(r)
	err = w.service.Append(span.Into(ctx), r, func(ack api.Ack, err error) {
		span.Answer(ack, err)
		w.answered(b, ack, err, true)
	})
	if err != nil {
		span.End(err)
		w.answered(b, api.Ack{}, err, false)
	}
}

// submit counts a batch as passed to the service. It returns api.AppendRequest.ReadyBytes: the
// size of this batch and of all that the client's writers have not sent yet.
func (w *Writer) submit(b *batch) (readyBytes int) {
	c := w.client
	if !b.submitted {
		b.submitted = true
		c.submitted.Add(int64(b.cost))
	}
	return max(0, c.budget.Taken()-int(c.submitted.Load())) + b.cost
}

// answered records the answer to an attempt. taken says whether the service had accepted the batch
// for processing. The service calls it, so it must not block.
func (w *Writer) answered(b *batch, ack api.Ack, err error, taken bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	p := &w.pipeline
	p.outstanding--
	switch {
	case b.settled: // the writer has given up on it
	case err == nil:
		p.retries = 0
		w.client.budget.SetIndependent(uint64(w.log), ack.Durability == DurabilityJournal)
		if last := b.lastSeq(); last > p.acked {
			p.acked, p.lastAck = last, ack
		}
		w.latency += (time.Since(b.sent) - w.latency) / 8
		w.settleLocked(b, ack, nil)
		p.compact()
	default:
		b.answer = err
		if taken && kindOf(err) == retryable && !nothingDone(err) {
			b.unknown = true
		}
		p.roundFailed = true
	}
	canRetry := p.roundFailed && p.outstanding == 0
	canSend := !p.roundFailed && (w.batcher.ready() || p.idle() && !w.batcher.empty())
	canEnd := w.err != nil && p.idle()
	if canRetry || canSend || canEnd {
		w.signal()
	}
}

// nothingDone reports whether an attempt certainly had no effect, and may be repeated.
func nothingDone(err error) bool {
	return errors.Is(err, ErrUnavailable) && !errors.Is(err, ErrUncertain) && !errors.Is(err, api.ErrMoved)
}

// settleLocked ends a batch with its outcome. The caller compacts the flight.
func (w *Writer) settleLocked(b *batch, ack api.Ack, err error) {
	b.ack, b.err, b.settled = ack, limitError(err), true
	b.encoded, b.builder, b.answer = fragment.Batch{}, fragment.BatchBuilder{}, nil
	if isFailure(err) && (b.async || b.abandoned) {
		w.failures.add(b.round, b.err)
	}
	if errors.Is(err, ErrUncertain) {
		w.pipeline.uncertain = true
	}
	if b.submitted {
		w.client.submitted.Add(-int64(b.cost))
	}
	w.release(b.cost)
	b.trace.settled(ack, b.err)
	close(b.done)
}

func (w *Writer) pauseLocked() time.Duration {
	pause := backoff.Jittered(w.pipeline.retries)
	w.pipeline.retries++
	return pause
}

// decideRetries decides which batches are sent again. It runs when every attempt
// of a round is answered and at least one has failed. Each unsettled batch is
// settled, held until the producer is reopened, or sent again after a pause.
func (w *Writer) decideRetries(ctx context.Context) {
	w.mu.Lock()
	p := &w.pipeline
	p.roundFailed, p.next = false, 0
	var end error
	earlierFailed := false // an earlier batch was not acknowledged
	for _, b := range p.flight {
		if b.settled {
			continue
		}
		k := kindOf(b.answer)
		switch {
		case b.answer == nil, k == retryable, (k == gap || k == unknownProducer) && earlierFailed:
			// An earlier batch will be sent again, so this one's answer is not final: the log may
			// have changed its chain between the two.
		case b.stored && !isGone(b.answer), k == storedWithoutLSN:
			w.settleLocked(b, api.Ack{}, ErrStored)
			continue
		case k == unknownProducer && p.name == "":
			p.forgotten, p.reopen = true, true
		case k == unknownProducer:
			if end == nil {
				end = p.producerGone(b.answer)
			}
		case k == fatal:
			if end == nil {
				end = b.answer
			}
		case p.showsLoss(b.answer):
			p.reopen = true // reopen finds out what is lost
		case b.unknown && b.refusalMayChange(): // refused
			b.awaitsReopen, p.reopen = true, true
		default:
			w.failLocked(b, b.answer)
			p.reopen = true
		}
		earlierFailed = true
	}
	switch {
	case end != nil:
		w.endRefusedLocked(ctx, end)
	case p.forgotten:
		w.forgetLocked()
	}
	p.compact()
	pause := time.Duration(0)
	if !p.reopen && len(p.flight) > 0 {
		pause = w.pauseLocked()
	}
	w.mu.Unlock()
	_ = retry.Sleep(ctx, pause) // run notices the end of ctx
}

// producerGone explains the ErrUnknownProducer of a named producer.
func (p *pipeline) producerGone(err error) error {
	return fmt.Errorf("producer %q was deleted, has expired, or was lost in a restore; a new writer of that name starts at sequence 1: %w", p.name, err)
}

// isGone reports whether the log or the service is gone, so that the outcome of a batch can no
// longer be asked for.
func isGone(err error) bool { return errors.Is(err, ErrNotFound) || errors.Is(err, ErrClosed) }

// forgetLocked settles the batches that may be stored under a producer that the log has forgotten.
// A batch that is certainly not stored stays, and is sent under the next producer.
func (w *Writer) forgetLocked() {
	if w.pipeline.mayBeLost() {
		return // reopen calls again, unless the entries are lost
	}
	for _, b := range w.pipeline.flight {
		switch {
		case b.settled:
		case b.stored:
			w.settleLocked(b, api.Ack{}, ErrStored)
		case b.unknown:
			w.failLocked(b, fmt.Errorf("append: %w: the log has forgotten the producer", ErrUncertain))
		}
	}
}

// reopen raises the producer's epoch and learns its last stored sequence. The higher epoch ensures
// that no earlier attempt is stored afterwards. If the log has forgotten the producer, reopen
// opens a new one instead. The batches in flight are then renumbered.
func (w *Writer) reopen(ctx context.Context) {
	w.mu.Lock()
	p := &w.pipeline
	r := api.OpenRequest{Log: w.log}
	if !p.forgotten {
		// Ask for exactly the next epoch. If another writer has opened the producer meanwhile, the
		// call then fails instead of fencing that newer writer.
		if p.raisingTo == 0 {
			p.raisingTo = p.epoch + 1
		}
		r.ID, r.Epoch = p.id, p.raisingTo
	} else if w.exclusive {
		r.Generation = p.generation
	}
	w.mu.Unlock()
	opened, err := w.service.OpenProducer(ctx, r)
	if err == nil && w.endIfLost(ctx, opened) {
		return
	}
	w.mu.Lock()
	var pause time.Duration
	if err == nil {
		w.reopenedLocked(opened)
	} else {
		pause = w.notReopenedLocked(ctx, err)
	}
	w.mu.Unlock()
	_ = retry.Sleep(ctx, pause) // run notices the end of ctx
}

func (w *Writer) notReopenedLocked(ctx context.Context, err error) (pause time.Duration) {
	p := &w.pipeline
	fenced, _ := errors.AsType[*FencedError](err)
	switch k := kindOf(err); {
	case k == retryable:
		return w.pauseLocked()
	case k == unknownProducer && p.name == "" && !p.forgotten:
		p.forgotten = true
		w.forgetLocked()
		p.compact()
	case k == unknownProducer && p.name != "":
		w.endLocked(p.producerGone(err), false)
	case p.name == "" && fenced != nil && fenced.Want == uint64(p.raisingTo):
		// No other writer uses an anonymous producer, so an earlier call of this writer raised the
		// epoch and its answer was lost. For a named producer it may have been another writer, and
		// this one counts as fenced.
		p.raisingTo++
	case fenced != nil:
		w.endRefusedLocked(ctx, err)
	default:
		w.endLocked(err, false)
	}
	return 0
}

func (w *Writer) reopenedLocked(o api.Opened) {
	p := &w.pipeline
	stored := o.Last
	if p.forgotten {
		stored = 0 // the new producer's sequence says nothing about the old one's batches
		p.acked, p.lastAck = 0, api.Ack{}
		w.forgetLocked()
	}
	p.id = o.ID
	p.epoch = o.Epoch
	p.seq = o.Last + 1
	p.deep = o.DeepPipeline
	p.reopen = false
	p.forgotten = false
	p.raisingTo = 0
	p.next = 0
	for _, b := range p.flight {
		switch {
		case b.settled:
		case b.lastSeq() <= stored:
			b.stored = true
			b.awaitsReopen = false
			b.answer = nil
		case b.awaitsReopen:
			w.failLocked(b, b.answer)
		}
	}
	p.compact()
	for _, b := range p.flight {
		if !b.settled && !b.stored {
			p.renumber(b)
		}
	}
	if len(p.flight) == 0 { // otherwise an acknowledgement ends the backoff
		p.retries = 0
	}
}

// endLocked ends the writer. It takes no more appends, and every batch that is certainly not
// stored fails with err. With resolve, a batch whose outcome is unknown stays in flight and is
// sent again: the log acknowledges a stored batch even to a fenced writer.
func (w *Writer) endLocked(err error, resolve bool) {
	p, c := &w.pipeline, &w.batcher
	w.stopLocked(err)
	deleted := errors.Is(err, ErrDeleted)
	for i, b := range p.flight {
		open := b.answer == nil && i < p.next // an attempt is not answered
		switch {
		case b.settled:
		case deleted:
			w.settleLocked(b, api.Ack{}, err)
		case b.stored:
			w.settleLocked(b, api.Ack{}, ErrStored)
		case resolve && b.unknown && (b.answer == nil || kindOf(b.answer) == retryable):
		case b.unknown, open:
			w.settleLocked(b, api.Ack{}, w.client.explain(fmt.Errorf("append: %w: %v", ErrUncertain, err)))
		case b.answer != nil && kindOf(b.answer) == refused:
			w.settleLocked(b, api.Ack{}, b.answer)
		default:
			w.settleLocked(b, api.Ack{}, err)
		}
	}
	p.compact()
	p.reopen = p.reopen && !resolve
	c.closeBatch()
	for b := c.take(true); b != nil; b = c.take(true) {
		w.settleLocked(b, api.Ack{}, err)
	}
}

// kind classifies the errors with which an attempt can be answered.
type kind int

const (
	retryable        kind = iota // the batch may or may not be stored: send it again unchanged
	gap                          // it does not follow the producer's last stored sequence
	refused                      // it is not stored, and other batches are not affected
	storedWithoutLSN             // it is stored, but the log has forgotten its LSNs
	unknownProducer              // the log does not know the producer
	fatal                        // nothing of this writer will be stored any more
)

// kindOf classifies an error. One that it does not know leaves the outcome unknown, so the batch
// is sent again.
func kindOf(err error) kind {
	switch {
	case errors.Is(err, ErrUncertain), errors.Is(err, api.ErrMoved), errors.Is(err, ErrUnavailable):
		return retryable
	case errs.Has[*FencedError](err), errs.Has[*WrongClusterError](err), errors.Is(err, ErrNotFound), errors.Is(err, ErrClosed), errors.Is(err, ErrNotAllowed):
		return fatal
	case errors.Is(err, ErrUnknownProducer):
		return unknownProducer
	case errors.Is(err, ErrStored):
		return storedWithoutLSN
	case errs.Has[*TailError](err), errs.Has[*LimitError](err), errors.Is(err, ErrInvalid),
		errs.Has[*fragment.LimitError](err), errs.Has[*fragment.VersionError](err):
		return refused
	}
	if s, ok := errors.AsType[*SequenceError](err); ok {
		if s.Conflict {
			return fatal
		}
		return gap
	}
	return retryable
}

// refusalMayChange reports whether an earlier attempt of a refused batch could still be stored, if
// it were still in transit.
func (b *batch) refusalMayChange() bool {
	tail, ok := errors.AsType[*TailError](b.answer)
	return !ok || tail.Tail <= b.ifTail
}
