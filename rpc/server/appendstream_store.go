package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
)

// store passes the batches to the log, and returns the outcome of the stream. Unless ctx has ended, every attempt has
// its answer by then.
func (s *appendStream) store(ctx, leave, taking context.Context, c appendClient) error {
	for {
		s.mu.Lock()
		failed := s.failed
		idle := len(s.flight) == 0
		s.mu.Unlock()

		if failed {
			if err := s.resend(ctx, leave); err != nil {
				return err
			}
			continue
		}
		incoming, stopped := s.incoming, taking.Done()
		if taking.Err() != nil {
			if idle {
				return s.endIdle(ctx, context.Cause(taking))
			}
			incoming, stopped = nil, nil
		}
		select {
		case b := <-incoming:
			s.add(b, c)
			s.attempt(ctx, b)
		case <-stopped:
		case <-s.attempts:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// endIdle returns the outcome of a stream that has stopped receiving, and has stored all that it took.
func (s *appendStream) endIdle(ctx context.Context, cause error) error {
	if bad, ok := errors.AsType[*badBatchError](cause); ok {
		return s.endAt(ctx, bad.sequence, bad.error)
	}
	if cause == errFinished {
		s.giveBack(ctx)
		return nil
	}
	if cause == io.EOF { // the error of a store may wrap it
		return nil
	}
	return cause
}

func (s *appendStream) add(b *flightBatch, c appendClient) {
	b.span = c.Trace()
	b.span.Describe(s.session.Log, b.data.Count(), b.data.Len())
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.flight) == 0 {
		s.stall.Reset(streamPatience)
	}
	s.flight = append(s.flight, b)
}

// attempt sends a batch once. It waits while the log's writer has no room.
func (s *appendStream) attempt(ctx context.Context, b *flightBatch) {
	if b.sent {
		b.data = b.data.Unstamped() // the service owns the bytes of the earlier attempt
	}
	b.sent = true
	s.mu.Lock()
	s.outstanding++
	s.mu.Unlock()
	r := api.AppendRequest{Log: s.session.Log, Batch: b.data, IfTail: b.ifTail}
	err := s.streams.cfg.Logs.Append(b.span.Into(ctx), r, func(ack api.Ack, err error) { s.settle(b, ack, err, true) })
	if err != nil {
		s.settle(b, api.Ack{}, err, false)
	}
}

// settle records the answer to an attempt, which the service has taken or not. It does not block.
func (s *appendStream) settle(b *flightBatch, ack api.Ack, err error, taken bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.outstanding--
	err = b.over.Explain(err)
	if err == nil || errors.Is(err, api.ErrStored) {
		b.stored = true
		b.ack = ack
		s.answerStoredLocked()
	} else {
		b.err = err
		s.failed = true
		if taken && !isRefusal(err) && !isFinal(err) {
			s.doubtful = max(s.doubtful, b.last)
		}
	}
	if s.failed || s.outstanding == 0 {
		wake(s.attempts)
	}
}

// answerStoredLocked moves the stored batches at the front of flight to the answers.
func (s *appendStream) answerStoredLocked() {
	for len(s.flight) > 0 && s.flight[0].stored {
		b := s.flight[0]
		s.flight[0] = nil
		s.flight = s.flight[1:]
		s.acked = b.last
		s.lastStored = max(s.lastStored, b.last)
		s.progress = time.Now()
		s.answers = append(s.answers, streamAnswer{Sequence: b.first, Ack: b.ack, cost: b.cost})
		s.streams.budget.Free(uint64(s.session.Log), b.cost)
		b.span.Answer(b.ack, nil)
		wake(s.answered)
		s.stall.Reset(streamPatience)
	}
	if len(s.flight) == 0 {
		s.stall.Stop()
	}
}

// dropFlight gives up the batches that have no answer.
func (s *appendStream) dropFlight() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stall.Stop()
	for _, b := range s.flight {
		s.streams.budget.Free(uint64(s.session.Log), b.cost)
		if b.err != nil {
			b.span.End(b.err)
		} else {
			b.span.End(errAborted)
		}
	}
	s.flight = nil
}

// resend goes on after a failed attempt, or returns the outcome of the stream. Only the error of the oldest batch
// counts, because the later ones fail for the gap that it leaves. That batch is sent alone until it is stored, so an
// outage does not cost a copy of all others at each try.
func (s *appendStream) resend(ctx, leave context.Context) error {
	open, err := s.awaitAttempts(ctx)
	if err != nil {
		return err
	}
	oldest := open[0]
	for n := 0; !oldest.stored; n++ {
		if !retries.Resend.Retries(oldest.err) {
			return s.endAt(ctx, oldest.first, oldest.err)
		}
		if err := retries.Resend.Sleep(leave, n); err != nil {
			return s.unlessInDoubt(err)
		}
		s.attempt(ctx, oldest)
		if _, err := s.awaitAttempts(ctx); err != nil {
			return err
		}
	}
	for _, b := range slices.DeleteFunc(open, func(b *flightBatch) bool { return b.stored }) {
		s.attempt(ctx, b)
	}
	return nil
}

// awaitAttempts waits until every attempt has its answer, and returns a copy of flight. Until the next attempt, the
// caller may read the batches without the lock.
func (s *appendStream) awaitAttempts(ctx context.Context) ([]*flightBatch, error) {
	for ctx.Err() == nil {
		s.mu.Lock()
		if s.outstanding == 0 {
			defer s.mu.Unlock()
			s.failed = false
			return slices.Clone(s.flight), nil
		}
		s.mu.Unlock()
		select {
		case <-s.attempts:
		case <-ctx.Done():
		}
	}
	return nil, context.Cause(ctx)
}

// endAt returns the outcome of a stream that has stored all before a sequence, and cannot store that one.
func (s *appendStream) endAt(ctx context.Context, sequence uint64, cause error) error {
	if s.isForgotten(cause) {
		return s.replaceProducer(ctx, sequence)
	}
	if !isRefusal(cause) {
		return s.unlessInDoubt(s.session.inClientSequences(cause))
	}
	if !s.resumed && !s.inDoubt() {
		return &resumableError{cause, s.Opened.Resume}
	}
	// Exactly the next epoch: if another writer has opened the producer, this fails instead of fencing that one.
	next := s.session
	next.Epoch++
	o, err := s.streams.openProducer(ctx, api.OpenRequest{Log: next.Log, ID: next.Producer, Epoch: next.Epoch})
	last := next.clientSequence(o.Last)
	switch {
	case s.isForgotten(err):
		return s.replaceProducer(ctx, sequence)
	case isFinal(err):
		return s.unlessInDoubt(err)
	case err != nil:
		return fmt.Errorf("%w: fence the copies of a refused batch (%v): %v", api.ErrUncertain, cause, err)
	case last < sequence:
	case errs.Has[*api.TailError](cause): // the log will recognise the batch when the client sends it again
		cause = fmt.Errorf("%w: a copy of a refused batch was stored meanwhile", api.ErrUncertain)
	default:
		return &api.SequenceError{Have: sequence, Last: last, Conflict: true}
	}
	next.raisedAt = last
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastStored = last
	return &resumableError{cause, s.streams.encode(next)}
}

// inDoubt reports whether this stream may have stored a batch that it has not answered, or may still.
func (s *appendStream) inDoubt() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.doubtful > s.acked
}

// unlessInDoubt returns an error that says that nothing was stored only if that is certain. A client that resumes
// learns a lasting cause then.
func (s *appendStream) unlessInDoubt(cause error) error {
	if !s.inDoubt() || isGenerationFence(cause) {
		return cause
	}
	return fmt.Errorf("%w: unanswered batches may be stored: %v", api.ErrUncertain, cause)
}

// isGenerationFence reports whether an exclusive writer has taken over. The log looks for a repeat first, so it does
// not have a batch that gets this error.
func isGenerationFence(err error) bool {
	fenced, ok := errors.AsType[*api.FencedError](err)
	return ok && fenced.What == "generation"
}

// isRefusal reports whether an error is about one batch, so that the producer may go on with another.
func isRefusal(err error) bool {
	isLimit := errs.Has[*api.LimitError](err) || errs.Has[*fragment.LimitError](err)
	refused := isLimit || errs.Has[*api.TailError](err) || errors.Is(err, api.ErrInvalid)
	return refused && !errors.Is(err, api.ErrUncertain)
}

// isFinal reports whether an error ends the session. An attempt that gets it has stored nothing.
func isFinal(err error) bool {
	gone := errors.Is(err, api.ErrNotFound) || errors.Is(err, api.ErrUnknownProducer)
	final := gone || errs.Has[*api.FencedError](err) || errs.Has[*api.SequenceError](err)
	return final && !errors.Is(err, api.ErrUncertain)
}
