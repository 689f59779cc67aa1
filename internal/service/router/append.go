package router

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/rpc/client"
	"github.com/wpd-io/wpd/wal/api"
)

// Append implements logservice.Appends. It appends locally if this node writes the log, and
// forwards the batch to the writer otherwise. A batch that must wait, for example for a
// hand-over, delays only later batches of the same log.
func (s *Router) Append(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	if !s.single() {
		return s.appendInOrder(ctx, r, done)
	}
	logs, err := s.AwaitLocal(ctx)
	if err != nil {
		return err
	}
	return logs.Append(ctx, r, done)
}

// appendInOrder is apart from Append so that its closure cannot cost a single node an allocation.
func (s *Router) appendInOrder(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	if !s.queues.has(r.Log) {
		if tried, err := s.appendNow(ctx, r, done); tried {
			return err
		}
	}
	return s.enqueue(ctx, r, done)
}

// enqueue puts a batch into its log's queue.
func (s *Router) enqueue(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) error {
	s.queues.budget.SetIndependent(uint64(r.Log), s.WantsJournals(r.Log))
	arrived := time.Now()
	return s.queues.put(ctx, r.Log, r.Batch.Len(), func() {
		if err := s.appendWaiting(ctx, arrived, r, done); err != nil {
			done(api.Ack{}, err)
		}
	})
}

// appendNow appends or forwards a batch if that needs no wait other than for buffer space.
// Otherwise it does nothing and returns false.
func (s *Router) appendNow(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) (bool, error) {
	logs := s.Local()
	if logs == nil || s.serving.Err() != nil {
		return false, nil
	}
	addr, ok := s.knownWriter(ctx, r.Log)
	if !ok || !s.routes.tryEnter(r.Log, addr) {
		return false, nil
	}
	if addr == "" {
		return logs.AppendNow(ctx, r, done)
	}
	at := s.remotes.connected(addr)
	if at == nil {
		s.routes.leave(r.Log)
		return false, nil
	}
	return s.sendTo(ctx, at, r, done) == nil, nil
}

// appendWaiting appends or forwards a batch, and waits for the log's writer if necessary.
// Batches of the log that are in flight to one node are answered before the next goes to
// another, so that none overtakes another.
func (s *Router) appendWaiting(ctx context.Context, arrived time.Time, r api.AppendRequest, done func(api.Ack, error)) error {
	logs, err := s.AwaitLocal(ctx)
	if err != nil {
		return err
	}
	return s.route(ctx, r.Log, func(addr string) error {
		if err := s.routes.enter(ctx, r.Log, addr); err != nil {
			return err
		}
		if addr == "" {
			return logs.AppendQueued(ctx, arrived, r, done)
		}
		return s.forward(ctx, addr, r, done)
	})
}

// forward connects to the node at addr and sends it a batch. The caller has entered the
// log's route.
func (s *Router) forward(ctx context.Context, addr string, r api.AppendRequest, done func(api.Ack, error)) error {
	var at *client.Service
	err := s.untilTakeover(ctx, r.Log, addr, true, func(ctx context.Context) (err error) {
		at, err = s.remotes.at(ctx, addr)
		return err
	})
	if err != nil {
		s.routes.leave(r.Log)
		return err
	}
	return s.sendTo(ctx, at, r, done)
}

// sendTo sends a batch to another node. The caller has entered the log's route; sendTo
// leaves it when the batch is answered or refused.
func (s *Router) sendTo(ctx context.Context, at *client.Service, r api.AppendRequest, done func(api.Ack, error)) error {
	_, writer := s.journalWriter(r.Log)
	r.Journal = writer != ""
	span := tracing.From(ctx).Child(tracing.Forward)
	err := at.Append(span.Into(ctx), r, func(a api.Ack, err error) {
		span.End(err)
		s.routes.leave(r.Log)
		done(a, s.unlessDropped(err))
	})
	if err != nil {
		span.End(err)
		s.routes.leave(r.Log)
	}
	return s.unlessDropped(err)
}

// TryAppend implements logservice.Router.
func (s *Router) TryAppend(ctx context.Context, r api.AppendRequest, done func(api.Ack, error)) (bool, error) {
	logs := s.Local()
	switch {
	case logs == nil || s.serving.Err() != nil:
		return false, nil
	case s.single():
		return logs.AppendNow(noWait{ctx}, r, done)
	case s.queues.has(r.Log):
		return false, nil
	}
	return s.appendNow(noWait{ctx}, r, done)
}

// noWait has the values of a context, but has ended. A call with it takes buffer space that is free, and waits for none.
type noWait struct{ context.Context }

var closedChannel = func() chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

func (noWait) Done() <-chan struct{} { return closedChannel }

func (noWait) Err() error { return context.Canceled }
