package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// answersMax bounds the answers in one message, so that it stays below a client's size limit even if all of them are
// errors.
const answersMax = 512

// appending is one Append stream. Its handler sends the answers, and a second goroutine receives the batches; see
// receiver.
type appending struct {
	s      *Server
	call   *call
	stream grpc.ServerStream
	ctx    context.Context // of the stream
	hints  *hints          // nil: the client follows none

	slots chan struct{} // one for each batch that has begun to arrive and is not answered yet

	mu       sync.Mutex
	answers  []answer // to be sent, in their order
	inFlight int      // batches that the service has, and has not answered
	ended    bool     // no further batch is accepted
	err      error    // why it ended; nil: the client closed its side
	aborted  bool     // end without waiting for outstanding answers
	wake     chan struct{}
}

// answer is the outcome of a batch.
type answer struct {
	batch batchID
	ack   api.Ack
	err   error
}

func newAppending(s *Server, stream grpc.ServerStream) *appending {
	a := &appending{
		s: s, call: callOf(stream.Context()), stream: stream, ctx: stream.Context(),
		slots: make(chan struct{}, s.cfg.Limits.Batches),
		wake:  make(chan struct{}, 1),
	}
	if s.cfg.Writer != nil && !rpc.Forwarded(a.ctx) {
		a.hints = &hints{s: s}
	}
	return a
}

// run sends answers until the stream has ended and all accepted batches are answered. The receiver stops soon after run
// returns, when the stream closes.
func (a *appending) run() error {
	a.s.appends.Add(1)
	a.s.metrics.appends.Inc()
	defer func() {
		a.s.appends.Add(-1)
		a.s.metrics.appends.Dec()
	}()
	if c := a.call.conn; c != nil {
		c.appendStreams.Add(1)
		defer c.appendStreams.Add(-1)
	}
	// When the token ends, accepted batches are still answered, so the client knows that the others were not accepted.
	defer a.call.auth.Watch(func(err error) { a.end(err, false) })()
	a.s.receivers.Go(a.receive)
	drained := a.s.drained.Done()
	for {
		answers, over, err := a.take()
		switch {
		case len(answers) > 0:
			if err := a.send(answers); err != nil {
				return err
			}
			continue
		case over:
			return err
		}
		select {
		case <-a.wake:
		case <-drained:
			drained = nil
			a.end(fmt.Errorf("this node is about to stop: %w", api.ErrClosed), false)
		case <-a.ctx.Done():
			return a.ctx.Err()
		}
	}
}

// take returns the next answers to send, or reports that the stream is over.
func (a *appending) take() (answers []answer, over bool, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.aborted {
		return nil, true, a.err
	}
	n := min(len(a.answers), answersMax)
	if answers, a.answers = a.answers[:n:n], a.answers[n:]; len(a.answers) == 0 {
		a.answers = nil
	}
	return answers, n == 0 && a.ended && a.inFlight == 0, a.err
}

func (a *appending) send(answers []answer) error {
	m := &logv1.AppendResponse{Results: make([]*logv1.AppendResult, len(answers))}
	for i, x := range answers {
		m.Results[i] = a.result(x)
		if h := a.hints.about(x); h != nil {
			m.Hints = append(m.Hints, h)
		}
	}
	if err := a.stream.SendMsg(m); err != nil {
		return err
	}
	for range answers {
		<-a.slots
	}
	return nil
}

func (a *appending) result(x answer) *logv1.AppendResult {
	a.logAnswer(x)
	r := &logv1.AppendResult{Request: x.batch.request}
	if x.err == nil {
		r.FromLsn, r.ToLsn, r.TimeMicros = uint64(x.ack.From), uint64(x.ack.To), int64(x.ack.Time)
		r.Durability, r.Incarnation = logv1.Durability(x.ack.Durability), a.s.logs.Incarnation()
		return r
	}
	a.s.metrics.refusedBatches.Inc()
	if r.Error = rpc.ToError(x.err); r.Error.Reason == logv1.ErrorReason_ERROR_REASON_UNSPECIFIED {
		r.Error.Reason = logv1.ErrorReason_ERROR_REASON_UNCERTAIN // not a wpd error, so the outcome is unknown
		if skipped, ok := a.s.logErrors.Allow(); ok {
			a.s.cfg.Logger.Error("append", append(x.batch.attrs(a.call), "err", x.err, "not_logged_since", skipped)...)
		}
	}
	return r
}

// end stops accepting batches. With abort the stream ends at once, and otherwise when all accepted batches are
// answered. The first error is kept, unless an abort follows.
func (a *appending) end(err error, abort bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.ended {
		a.ended, a.err = true, err
	}
	if abort && !a.aborted {
		a.aborted, a.err = true, err
	}
	a.wakeLocked()
}

// accept counts n batches (0 or 1) as passed to the service. It returns an error if the stream has ended.
func (a *appending) accept(n int) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return fmt.Errorf("the stream ends: %w", api.ErrClosed)
	}
	a.inFlight += n
	return nil
}

// answer queues the answer to a batch. accepted means that accept has counted the batch. It does not block, and may be
// called after the stream has ended.
func (a *appending) answer(b batchID, ack api.Ack, err error, accepted bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if accepted {
		a.inFlight--
	}
	a.answers = append(a.answers, answer{b, ack, err})
	a.wakeLocked()
}

func (a *appending) wakeLocked() {
	select {
	case a.wake <- struct{}{}:
	default:
	}
}

// receive takes batches until the client ends its side, or the stream ends.
func (a *appending) receive() {
	r := newReceiver(a)
	defer r.close()
	defer func() {
		if p := recover(); p != nil {
			a.end(a.s.panicked(p), true)
		}
	}()
	err := r.run()
	if errors.Is(err, io.EOF) {
		err = nil
	}
	if errors.Is(err, api.ErrInvalid) {
		callOf(a.stream.Context()).throttleMalformed(err)
	}
	a.end(err, false)
}
