package client

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
)

// openPauseMax bounds the pause before an unreachable node is tried again. It is short, because the queued batches have
// nowhere else to go.
const openPauseMax = 250 * time.Millisecond

// appends is one lane to a node. It sends batches, and answers each of them exactly once. It uses one stream at a
// time, opened when there is something to send and replaced when it breaks. It is safe for concurrent use.
type appends struct {
	node *node
	lane int           // its index in node.lanes
	wake chan struct{} // there is something in queue

	mu      sync.Mutex // guards what follows
	queue   []*batch   // in the order of the calls; not handed over to a stream yet
	queued  int        // bytes of them
	running bool
	closed  bool
	abort   context.CancelCauseFunc // of the stream
}

// batch is a batch that Append has accepted.
type batch struct {
	api.AppendRequest
	done func(api.Ack, error)
	cost int
	span *tracing.Span // nil: it is not traced

	// Its state in the stream. The sending goroutine owns these fields; after it has ended, the answering goroutine
	// does.
	number uint64
	sent   int  // bytes of it that were put into messages
	handed bool // its last byte was passed to gRPC
}

func newAppends(n *node, lane int) *appends {
	return &appends{node: n, lane: lane, wake: make(chan struct{}, 1)}
}

// put queues a batch. It returns false if the client is closed.
func (a *appends) put(b *batch) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.running && !a.closed {
		a.running = a.node.pool.start(a.run) == nil
		a.closed = !a.running
	}
	if a.closed {
		return false
	}
	a.queue = append(a.queue, b)
	a.queued += b.Batch.Len()
	a.node.silence.expect()
	select {
	case a.wake <- struct{}{}:
	default:
	}
	return true
}

// pop takes the next batch off the queue; nil if it is empty.
func (a *appends) pop() *batch {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.queue) == 0 {
		return nil
	}
	b := a.queue[0]
	a.queue[0] = nil
	a.queue = a.queue[1:]
	a.queued -= b.Batch.Len()
	return b
}

// readyBytes estimates the bytes that are ready to send, including b.
func (a *appends) readyBytes(b *batch) int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.queued + max(b.Batch.Len(), b.ReadyBytes)
}

// answer delivers the outcome of a batch.
func (a *appends) answer(b *batch, ack api.Ack, err error) {
	a.node.silence.settle()
	a.node.pool.routes.answered(a.node, b, ack, err)
}

// run sends the queued batches until the client is closed, opening streams as needed. When a stream breaks, its
// unanswered batches and the queued ones get an error. The caller of Append decides whether to send them again.
func (a *appends) run() {
	p := a.node.pool
	pause := pauses{}
	for a.awaitBatch(p.ctx) {
		s := &session{appends: a, request: newRequest(), flight: make(map[uint64]*batch)}
		err := s.run(a.begin(p.ctx))
		a.refuse(s.outcome(err, nil))
		if s.opened && reasonOf(err) == logv1.ErrorReason_ERROR_REASON_CLOSING && p.ctx.Err() == nil {
			p.lost(a.node)
		}
		if s.answered {
			pause = pauses{}
			continue
		}
		if pause.most = 0; !s.opened {
			pause.most = openPauseMax
		}
		pause.wait(p.ctx, err)
	}
	a.mu.Lock()
	a.closed = true
	a.mu.Unlock()
	a.refuse(api.ErrClosed)
}

// begin returns the context of a stream.
func (a *appends) begin(ctx context.Context) context.Context {
	a.mu.Lock()
	defer a.mu.Unlock()
	ctx, a.abort = context.WithCancelCause(ctx)
	return ctx
}

// end aborts the stream, if there is one. The outcome of its unanswered batches is unknown.
func (a *appends) end(why error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.abort != nil {
		a.abort(why)
	}
}

// refuse fails all batches that are still queued.
func (a *appends) refuse(err error) {
	a.mu.Lock()
	queue := a.queue
	a.queue, a.queued = nil, 0
	a.mu.Unlock()
	for _, b := range queue {
		a.answer(b, api.Ack{}, err)
	}
}

// awaitBatch waits until there is something to send. It returns false if the client is closed.
func (a *appends) awaitBatch(ctx context.Context) bool {
	for ctx.Err() == nil {
		a.mu.Lock()
		n := len(a.queue)
		a.mu.Unlock()
		if n > 0 {
			return true
		}
		select {
		case <-a.wake:
		case <-ctx.Done():
		}
	}
	return false
}

// Append implements logservice.Appends.
func (s *Service) Append(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	if r.Batch.Len() == 0 {
		return fmt.Errorf("%w: an empty batch", api.ErrInvalid)
	}
	return s.pool.routes.take(ctx, &batch{AppendRequest: r, done: done, cost: s.pool.routes.costOf(r.Batch), span: tracing.From(ctx)})
}
