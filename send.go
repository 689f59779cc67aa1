package wpd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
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
