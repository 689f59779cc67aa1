package server

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/limits/inflight"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// A streaming append does for a client in any language what a wpd.Writer does for itself: the node pipelines one
// producer's batches, and sends them again after a take-over. entries_stream.go has the gRPC messages.
//
// The node keeps nothing between streams. The client numbers its entries, and holds the producer's identity as an
// opaque value, with which a later stream resumes under the same epoch and generation. The log's producer table
// then makes it harmless that two streams send the same batch.
//
// That no longer holds once the client sends other entries under the sequences of refused ones. So if a copy of
// those may still be on its way, the node raises the producer's epoch before it reports the refusal.

// flightCostMin is what a batch counts for at least, so that the limits on bytes bound the number of batches too.
const flightCostMin = 4 << 10

// appendClient is the gRPC side of a stream.
type appendClient interface {
	// Receive returns the next batch, or io.EOF or errFinished after the last. It may block until Run has returned.
	Receive(ctx context.Context) (streamBatch, error)
	// Charge waits until the client's quota has the bytes.
	Charge(ctx context.Context, bytes int) error
	// Trace starts the span of a batch. It may return nil.
	Trace() *tracing.Span
	// Send sends an answer.
	Send(streamAnswer) error
	// Go calls f in a new goroutine.
	Go(f func())
}

// streamBatch is a batch as the client sends it.
type streamBatch struct {
	Sequence uint64 // of its first entry
	Entries  []fragment.Entry
	IfTail   fragment.LSN
	Refusal  error // why the entries could not be decoded
}

// streamAnswer says that a batch is durable. Ack is zero if the log has forgotten its LSNs.
type streamAnswer struct {
	Sequence uint64
	Ack      api.Ack
	cost     int
}

// appendStream is one opened stream. Three goroutines serve it: receive, store, and that of Run, which sends the answers.
// So a client that does not read its answers holds up only itself.
type appendStream struct {
	Opened streamOpened

	streams *streamSet
	session streamSession
	resumed bool
	window  *inflight.Budget // of the batches that were received and are not answered

	incoming chan *flightBatch       // from receive to store
	stop     context.CancelCauseFunc // ends the receiving; the batches in flight still get their answers
	attempts chan struct{}           // wakes store
	answered chan struct{}           // wakes Run
	stall    *time.Timer             // runs while flight is not empty

	mu          sync.Mutex
	flight      []*flightBatch // begins with the oldest batch that is not known to be stored
	outstanding int            // attempts without an answer
	failed      bool           // an attempt has failed, so no new batch is taken until that is mended
	acked       uint64         // the last sequence before flight; 0: none yet
	lastStored  uint64         // the producer's last sequence that is known to be stored
	doubtful    uint64         // the last sequence of any attempt whose outcome is unknown
	progress    time.Time
	answers     []streamAnswer // to be sent
}

// flightBatch is a batch between its arrival and its answer.
type flightBatch struct {
	first, last uint64 // the client's sequences
	ifTail      fragment.LSN
	over        logcall.Oversized
	cost        int
	span        *tracing.Span

	// Only store uses these.
	data fragment.Batch
	sent bool

	// appendStream.mu guards these.
	stored bool
	ack    api.Ack
	err    error // of the last attempt
}

func (x *streamSet) newStream(s streamSession, o streamOpened, resumed bool) *appendStream {
	o.Log = s.Log
	o.Generation = s.Generation
	o.Producer = s.claim().Producer
	o.Epoch = s.claim().Epoch
	o.Resume = x.encode(s)
	return &appendStream{
		Opened: o, streams: x, session: s, resumed: resumed, window: inflight.NewBudget(x.cfg.StreamBytes, 0),
		incoming: make(chan *flightBatch), attempts: make(chan struct{}, 1), answered: make(chan struct{}, 1), progress: time.Now(),
		lastStored: o.Last,
	}
}

var (
	errStalled = fmt.Errorf("%w: the log has answered no batch for %v", api.ErrUncertain, streamPatience)
	errAborted = fmt.Errorf("%w: the stream was aborted", api.ErrUncertain)
)

// Run serves the stream until it ends, and returns nil if the client has ended it and got all answers. ctx ends it at
// once. leave must end with ctx or before: the stream then answers what is in flight, and returns leave's cause.
func (s *appendStream) Run(ctx, leave context.Context, c appendClient) error {
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	taking, stop := context.WithCancelCause(leave)
	defer stop(nil)
	s.stop = stop
	s.stall = time.AfterFunc(streamPatience, func() { abort(errStalled) })
	s.stall.Stop()
	defer s.streams.watcher.add(s)()

	outcome := errAborted
	ended := make(chan struct{})
	c.Go(func() { stop(s.receive(taking, c)) })
	c.Go(func() {
		defer close(ended)
		defer s.dropFlight()
		defer stop(nil)
		outcome = s.store(ctx, leave, taking, c)
	})
	for last := false; !last; {
		select {
		case <-s.answered:
		case <-ended:
			last = true
		}
		if err := s.sendAnswers(c); err != nil {
			abort(err)
			<-ended
			return err
		}
	}
	return outcome
}

// WithLastStored adds the last stored sequence to an error of Run. Some gRPC libraries drop the answers that their
// program has not read when an error arrives, so the client cannot tell that sequence from its answers.
func (s *appendStream) WithLastStored(err error) error {
	if errs.Has[*api.SequenceError](err) { // the client and the log disagree on which entries a sequence stands for
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return &lastStoredError{err, s.lastStored}
}

// lastStoredError ends a stream whose producer's entries are stored at least up to a sequence.
type lastStoredError struct {
	error
	sequence uint64
}

func (e *lastStoredError) Unwrap() error { return e.error }

// LastSequence is for rpc.ToError.
func (e *lastStoredError) LastSequence() uint64 { return e.sequence }

func (s *appendStream) sendAnswers(c appendClient) error {
	s.mu.Lock()
	answers := s.answers
	s.answers = nil
	s.mu.Unlock()
	for _, a := range answers {
		if err := c.Send(a); err != nil {
			return err
		}
		s.window.Free(uint64(s.session.Log), a.cost)
	}
	return nil
}

// badBatchError refuses a batch before the log has seen it.
type badBatchError struct {
	error
	sequence uint64
}

// receive passes batches to store, and returns why there are no more.
func (s *appendStream) receive(ctx context.Context, c appendClient) error {
	var next uint64 // 0: the first batch of a resumed stream tells
	if !s.resumed {
		next = s.session.first
	}
	for {
		in, err := c.Receive(ctx)
		if err != nil {
			return err
		}
		if err := s.checkSequence(in.Sequence, next); err != nil {
			return err
		}
		b, err := s.encode(in)
		if err != nil {
			return &badBatchError{err, in.Sequence}
		}
		next = b.last + 1
		if err := s.admit(ctx, c, b); err != nil {
			return err
		}
	}
}

// checkSequence keeps a client that has miscounted from being told that its new entries are stored already. The log
// cannot compare them with batches that it has forgotten.
func (s *appendStream) checkSequence(have, next uint64) error {
	switch {
	case next != 0 && have != next:
		return &api.SequenceError{Have: have, Last: next - 1}
	case have < s.session.first || have > math.MaxInt64:
		return &api.SequenceError{Have: have, Last: s.Opened.Last}
	}
	return nil
}

// encode does not compress: the log recognises a repeat by its bytes, which another node must be able to make again.
func (s *appendStream) encode(in streamBatch) (*flightBatch, error) {
	if in.Refusal != nil {
		return nil, in.Refusal
	}
	limits, err := s.streams.cfg.Logs.Limits(s.session.Log)
	if err != nil {
		return nil, err
	}
	data, over, err := logcall.Encode(in.Entries, s.session.batchMeta(in.Sequence), limits)
	if err != nil {
		return nil, err
	}
	last := in.Sequence + uint64(data.Count()) - 1
	return &flightBatch{first: in.Sequence, last: last, ifTail: over.IfTail(in.IfTail), over: over, cost: max(data.Len(), flightCostMin), data: data}, nil
}

// admit waits until store takes a batch. The memory that all streams share comes last.
func (s *appendStream) admit(ctx context.Context, c appendClient, b *flightBatch) error {
	if err := c.Charge(ctx, b.data.Len()); err != nil {
		return err
	}
	if err := s.window.Acquire(ctx, nil, uint64(s.session.Log), b.cost); err != nil {
		return err
	}
	if err := s.streams.acquire(ctx, s.session.Log, b.cost); err != nil {
		return err
	}
	select {
	case s.incoming <- b:
		return nil
	case <-ctx.Done():
		s.streams.budget.Free(uint64(s.session.Log), b.cost)
		return ctx.Err()
	}
}

// acquire waits for the memory that all streams share. It looks at the log's settings only if it would have to wait.
func (x *streamSet) acquire(ctx context.Context, log fragment.LogID, bytes int) error {
	if x.budget.TryAcquire(uint64(log), bytes) {
		return nil
	}
	x.budget.SetIndependent(uint64(log), x.cfg.Logs.WantsJournals(log))
	return x.budget.Acquire(ctx, nil, uint64(log), bytes)
}

func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
