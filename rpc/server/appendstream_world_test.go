package server

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/testcluster/bubble"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

const (
	testLog      fragment.LogID = 7
	testProducer                = "orders"
	// streamBatches and nodeBatches are how many small batches fit the two limits.
	streamBatches = 4
	nodeBatches   = 6
	// queueMax is more batches than any test sends.
	queueMax = 32
)

var (
	errHungUp        = errors.New("the client has hung up")
	errStreamRefused = &api.LimitError{What: "bytes of a log", Limit: 1, Value: 2}
)

// streamCall names a method of the fakes that a test can make fail.
type streamCall int

const (
	callAppend streamCall = iota
	callCharge
	callCheckFences
	callLimits
	callOpenProducer
	callProducer
	callTail
)

// state is what the node knows of the log and its one producer.
type state struct {
	producer    api.ProducerInfo
	generation  fragment.Generation
	tail        fragment.LSN
	limits      fragment.Limits
	incarnation uint64
	losses      []api.LostRange
	faults      map[streamCall]error
}

// world is a node with one log. It stores nothing: the test answers each attempt.
type world struct {
	logservice.Router
	t        *testing.T
	streams  *streamSet
	attempts chan attempt
	checks   atomic.Int64 // calls of CheckFences

	mu    sync.Mutex
	state state
}

// inWorld runs a test on fake time. Afterwards, its streams must have freed the node's memory.
func inWorld(t *testing.T, test func(t *testing.T, w *world)) {
	bubble.Test(t, func(t *testing.T) {
		w := &world{t: t, attempts: make(chan attempt, queueMax)}
		w.state = state{producer: api.ProducerInfo{ID: 3}, generation: 2, tail: 100, incarnation: 1, faults: make(map[streamCall]error)}
		w.streams = newStreamSet(w.config())
		t.Cleanup(func() { require.Zero(t, w.streams.budget.Taken(), "bytes that ended streams still hold") })
		test(t, w)
	})
}

func (w *world) config() streamSetConfig {
	return streamSetConfig{Logs: w, Cluster: "east", StreamBytes: streamBatches * flightCostMin, NodeBytes: nodeBatches * flightCostMin}
}

func (w *world) Incarnation() uint64 { return w.now().incarnation }

func (w *world) WantsJournals(fragment.LogID) bool { return false }

func (w *world) now() state {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state
}

func (w *world) change(f func(*state)) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f(&w.state)
}

// fail makes a call return err from now on. Nil ends the fault.
func (w *world) fail(c streamCall, err error) { w.change(func(s *state) { s.faults[c] = err }) }

func (w *world) fault(c streamCall) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state.faults[c]
}

func (w *world) OpenProducer(_ context.Context, r api.OpenRequest) (api.Opened, error) {
	if err := w.fault(callOpenProducer); err != nil {
		return api.Opened{}, err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	p := &w.state.producer
	if r.Epoch != 0 && r.Epoch <= p.Epoch {
		return api.Opened{}, &api.FencedError{What: "producer epoch", Have: uint64(r.Epoch), Want: uint64(p.Epoch)}
	}
	p.Epoch = max(r.Epoch, p.Epoch+1)
	return api.Opened{ID: p.ID, Epoch: p.Epoch, Last: p.Last, LastLSN: p.LastLSN, Generation: w.state.generation, Tail: w.state.tail}, nil
}

func (w *world) Producer(context.Context, fragment.LogID, string) (api.ProducerInfo, error) {
	return w.now().producer, w.fault(callProducer)
}

func (w *world) Tail(context.Context, fragment.LogID, api.Level) (fragment.LSN, time.Duration, error) {
	return w.now().tail, 0, w.fault(callTail)
}

func (w *world) Limits(fragment.LogID) (fragment.Limits, error) {
	return w.now().limits, w.fault(callLimits)
}

func (w *world) CheckFences(_ context.Context, claims []logservice.Claim, _ bool) (logservice.ClaimResults, error) {
	w.checks.Add(1)
	now := w.now()
	var result logservice.ClaimResults
	for _, c := range claims {
		err := c.CheckGeneration(now.generation)
		if c.Producer != 0 && c.Epoch != now.producer.Epoch {
			err = &api.FencedError{What: "producer epoch", Have: uint64(c.Epoch), Want: uint64(now.producer.Epoch)}
		}
		result.Errors = append(result.Errors, err)
	}
	return result, w.fault(callCheckFences)
}

// attempt is a call of Append that waits for its answer.
type attempt struct {
	api.AppendRequest
	arrived []byte // the batch before it was stamped
	done    func(api.Ack, error)
}

func (w *world) Append(_ context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	if err := w.fault(callAppend); err != nil {
		return err
	}
	arrived := slices.Clone(r.Batch.Bytes())
	r.Batch.Stamp(fragment.Stamp{Log: r.Log, Attachment: 1, Epoch: 1, From: 1, Time: 1})
	w.attempts <- attempt{r, arrived, done}
	return nil
}

// ack is the acknowledgement of the attempt's batch.
func (a attempt) ack() api.Ack {
	from := 100 + fragment.LSN(a.Batch.FirstSeq())
	return api.Ack{From: from, To: from + fragment.LSN(a.Batch.Count())}
}

func (a attempt) store() { a.done(a.ack(), nil) }

func (a attempt) fail(err error) { a.done(api.Ack{}, err) }

// take returns the new attempts, which must begin at exactly these sequences. No time passes.
func (w *world) take(sequences ...uint64) (all []attempt) {
	w.t.Helper()
	synctest.Wait()
	var got []uint64
	for len(w.attempts) > 0 {
		a := <-w.attempts
		all = append(all, a)
		got = append(got, a.Batch.FirstSeq())
	}
	require.Equal(w.t, sequences, got, "the batches that reached the log")
	return all
}

// awaitResend lets time pass until the next attempt, which must begin at a sequence and come alone.
func (w *world) awaitResend(sequence uint64) attempt {
	w.t.Helper()
	a := <-w.attempts
	require.Equal(w.t, sequence, a.Batch.FirstSeq())
	w.take()
	return a
}

// client is the appendClient of a running stream. It reads answers only when the test asks for them.
type client struct {
	w            *world
	stream       *appendStream
	abort, leave context.CancelCauseFunc
	hangUp       func()
	charged      atomic.Int64

	batches chan streamBatch
	answers chan streamAnswer
	hungUp  chan struct{}
	ended   chan struct{}
	outcome error // of Run, once ended is closed
}

func (w *world) open() *appendStream {
	w.t.Helper()
	s, err := w.streams.Open(w.t.Context(), api.OpenRequest{Log: testLog, Name: testProducer})
	require.NoError(w.t, err)
	return s
}

func (w *world) tryResume(resume string) (*appendStream, error) {
	w.t.Helper()
	session, err := w.streams.Decode(resume)
	require.NoError(w.t, err)
	return w.streams.Resume(w.t.Context(), session, testProducer)
}

func (w *world) resume(resume string) *appendStream {
	w.t.Helper()
	s, err := w.tryResume(resume)
	require.NoError(w.t, err)
	return s
}

// run serves a stream until it ends, or the test does.
func (w *world) run(s *appendStream) *client {
	ctx, abort := context.WithCancelCause(w.t.Context())
	leaving, leave := context.WithCancelCause(ctx)
	c := &client{
		w: w, stream: s, abort: abort, leave: leave,
		batches: make(chan streamBatch, queueMax), answers: make(chan streamAnswer), hungUp: make(chan struct{}), ended: make(chan struct{}),
	}
	c.hangUp = sync.OnceFunc(func() { close(c.hungUp) })
	go func() {
		defer close(c.ended)
		c.outcome = s.Run(ctx, leaving, c)
	}()
	w.t.Cleanup(func() {
		c.hangUp()
		<-c.ended
		synctest.Wait()
	})
	return c
}

func (c *client) Receive(ctx context.Context) (streamBatch, error) {
	select {
	case b, ok := <-c.batches:
		if !ok {
			return streamBatch{}, io.EOF
		}
		return b, nil
	case <-ctx.Done():
		return streamBatch{}, ctx.Err()
	}
}

func (c *client) Charge(_ context.Context, bytes int) error {
	c.charged.Add(int64(bytes))
	return c.w.fault(callCharge)
}

func (c *client) Trace() *tracing.Span { return nil }

func (c *client) Send(a streamAnswer) error {
	select {
	case c.answers <- a:
		return nil
	case <-c.hungUp:
		return errHungUp
	}
}

func (c *client) Go(f func()) { go f() }

// entries returns so many entries of a size.
func entries(count, bytes int) []fragment.Entry {
	return slices.Repeat([]fragment.Entry{{Data: make([]byte, bytes)}}, count)
}

// send sends a batch of one small entry for each sequence.
func (c *client) send(sequences ...uint64) {
	for _, sequence := range sequences {
		c.batches <- streamBatch{Sequence: sequence, Entries: entries(1, 1)}
	}
}

// read returns the new answers, which must be for exactly these sequences. No time passes.
func (c *client) read(sequences ...uint64) (all []streamAnswer) {
	c.w.t.Helper()
	var got []uint64
	for {
		synctest.Wait()
		select {
		case a := <-c.answers:
			all = append(all, a)
			got = append(got, a.Sequence)
		default:
			require.Equal(c.w.t, sequences, got, "the batches that were answered")
			return all
		}
	}
}

func (c *client) running() bool {
	synctest.Wait()
	select {
	case <-c.ended:
		return false
	default:
		return true
	}
}

// end returns the outcome of a stream that must end without further time or answers.
func (c *client) end() error {
	c.w.t.Helper()
	require.False(c.w.t, c.running(), "the stream goes on")
	return c.outcome
}

// resumeOf returns the value with which an error lets the client go on, or "" if it has none.
func resumeOf(err error) string {
	if e, ok := errors.AsType[*resumableError](err); ok {
		return e.Resume()
	}
	return ""
}

// lastStored returns the sequence that the client is told with the stream's error.
func (c *client) lastStored() uint64 {
	c.w.t.Helper()
	told := c.stream.WithLastStored(c.end())
	require.ErrorIs(c.w.t, told, c.outcome)
	var e *lastStoredError
	require.ErrorAs(c.w.t, told, &e)
	return e.LastSequence()
}
