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
