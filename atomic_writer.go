package wpd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/contract/fencing"
	"github.com/wpd-io/wpd/internal/contract/txn"
	"github.com/wpd-io/wpd/wal/api"
)

// An atomic append does not travel through a Writer's pipeline. To keep its place among the Writer's appends, it
// queues a batch without entries. It is sent when that batch is at the front and nothing is in flight, and the
// Writer sends nothing more until the append has its outcome.

// turn is the place of an atomic append at one Writer.
type turn struct {
	writer *Writer
	batch  *batch // settled when the append has its outcome, or with the error for which the writer refuses it
}

type turns []turn

// turnsOf returns a turn for each part with a Writer. None is queued yet.
func turnsOf(parts []Part) (all turns) {
	for _, p := range parts {
		if p.Writer != nil {
			all = append(all, turn{p.Writer, &batch{ifTail: p.IfTail, turn: make(chan struct{}, 1), done: make(chan struct{})}})
		}
	}
	return all
}

// refuse tells the writers of an append that was not queued.
func (all turns) refuse(err error) {
	for _, t := range all {
		_ = t.writer.refuse(err) // the caller has the error
	}
}

// holdsAWriter reports whether later appends of some writer still wait for the outcome.
func (all turns) holdsAWriter() bool { return slices.ContainsFunc(all, turn.isQueued) }

func (t turn) isQueued() bool {
	t.writer.mu.Lock()
	defer t.writer.mu.Unlock()
	return !t.batch.settled
}

func (t turn) queue() {
	w := t.writer
	w.mu.Lock()
	defer w.mu.Unlock()
	err := w.err
	if err == nil && t.batch.conditional() {
		err = w.failedCondition.refusal
	}
	if err != nil {
		w.settleLocked(t.batch, api.Ack{}, err)
		return
	}
	t.batch.round = w.failures.round
	w.batcher.push(t.batch)
	w.signal()
}

// await returns nil when the writer's earlier appends have their outcome, or else why the append cannot follow them.
func (t turn) await(ctx context.Context) error {
	select {
	case <-t.batch.turn:
		return nil
	case <-t.batch.done:
		return t.batch.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// yieldToAtomicLocked reports whether an atomic append is next, and lets it begin once nothing is in flight.
func (w *Writer) yieldToAtomicLocked() bool {
	queue := w.batcher.queue
	if len(queue) == 0 || queue[0].turn == nil {
		return false
	}
	if w.pipeline.idle() {
		select {
		case queue[0].turn <- struct{}{}:
		default:
		}
	}
	return true
}

// end lets the writer go on after the append's outcome, or stops it.
func (t turn) end(outcome error) {
	w, c := t.writer, &t.writer.batcher
	w.mu.Lock()
	defer w.mu.Unlock()
	if t.batch.settled {
		return
	}
	refused := outcome != nil && !errors.Is(outcome, ErrStored)
	mayArriveLater := errors.Is(outcome, ErrUncertain) // it would then follow the writer's later entries
	from := slices.Index(c.queue, t.batch)
	to := from + 1
	if mayArriveLater || refused && w.stopOnError {
		stopped := cmp.Or(w.client.refusal(), stoppedBy(outcome))
		w.stopLocked(stopped)
		c.closeBatch()
		for _, later := range c.queue[to:] {
			w.settleLocked(later, api.Ack{}, stopped)
		}
		to = len(c.queue)
	}
	c.queue = slices.Delete(c.queue, from, to)
	w.settleLocked(t.batch, api.Ack{}, outcome)
	w.signal()
}

// writersAtomic is an atomic append whose parts name Writers.
type writersAtomic struct {
	client    *Client
	service   api.Transactions
	request   api.AtomicRequest
	turns     turns
	mayRepeat bool   // an earlier call or attempt may have committed the request
	finished  func() // is called once, when the request is no longer sent
}

// run makes the append. If ctx ends after it was sent, it goes on for as long as one of its writers waits for it.
func (a *writersAtomic) run(ctx context.Context) ([]api.Ack, error) {
	if err := a.awaitTurns(ctx); err != nil {
		a.end(err)
		return nil, err
	}
	copyEntries(a.request)
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var acks []api.Ack
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer cancel()
		acks, err = a.send(sending)
		a.end(err)
	}()
	select {
	case <-done:
		return acks, err
	case <-ctx.Done():
	}
	for _, t := range a.turns {
		t.writer.abandon(t.batch)
	}
	go func() {
		for _, t := range a.turns {
			<-t.batch.done
		}
		cancel()
	}()
	return nil, fmt.Errorf("atomic append: %w: %w", ErrUncertain, ctx.Err())
}

func (a *writersAtomic) awaitTurns(ctx context.Context) error {
	a.client.atomicOrder.Lock()
	for _, t := range a.turns {
		t.queue()
	}
	a.client.atomicOrder.Unlock()
	for _, t := range a.turns {
		err := t.await(ctx)
		if err != nil && !a.asksDespite(err) {
			return err
		}
	}
	return ctx.Err()
}

func (a *writersAtomic) end(outcome error) {
	a.finished()
	for _, t := range a.turns {
		t.end(outcome)
	}
}

// send repeats the request until it has a final answer, or no writer waits for one.
func (a *writersAtomic) send(ctx context.Context) ([]api.Ack, error) {
	doubt := false
	for n := 0; ; n++ {
		acks, err := a.attempt(ctx)
		doubt = doubt || errors.Is(err, ErrUncertain)
		a.mayRepeat = a.mayRepeat || doubt
		mayAnswerLater := isTransient(err) && a.client.refusal() == nil
		if mayAnswerLater && a.turns.holdsAWriter() && retry.Sleep(ctx, backoff.Jittered(n)) == nil {
			continue
		}
		if doubt {
			err = txn.AfterDoubt(err)
		}
		return acks, err
	}
}

// attempt sends the request once.
func (a *writersAtomic) attempt(ctx context.Context) ([]api.Ack, error) {
	acks, err := a.service.AppendAtomic(ctx, a.request)
	if txn.WriterFenced(err) {
		// The error does not name its log, and several writers may be fenced.
		ctx, cancel := context.WithTimeout(ctx, fenceCheckWait)
		defer cancel()
		a.endFencedWriters(ctx)
	}
	return acks, err
}

func isTransient(err error) bool {
	return errors.Is(err, ErrUncertain) || errors.Is(err, ErrUnavailable)
}

// asksDespite reports whether the request is sent although a writer has ended with err. The log refuses the part
// of an old generation anyway, and only the coordinator knows the LSNs of a repetition.
func (a *writersAtomic) asksDespite(err error) bool { return a.mayRepeat && txn.WriterFenced(err) }

// endFencedWriters asks which writers are fenced. Without an answer, such a writer ends at its next append.
func (a *writersAtomic) endFencedWriters(ctx context.Context) {
	checker, err := serviceAs[fencing.Checker](a.client)
	if err != nil {
		return // the client is closed
	}
	writers := make([]*Writer, len(a.turns))
	claims := make([]fencing.Claim, len(a.turns))
	for i, t := range a.turns {
		writers[i] = t.writer
		claims[i], _ = t.writer.claim() // without the producer, it still covers the log
	}
	_, _ = checkWriters(ctx, checker, writers, claims, true) // it ends them
}

// copyEntries gives a request its own bytes, because the caller may reuse its entries while the append goes on.
func copyEntries(r api.AtomicRequest) {
	for _, p := range r.Parts {
		for i := range p.Entries {
			e := &p.Entries[i]
			e.Data = bytes.Clone(e.Data)
			e.Headers = slices.Clone(e.Headers)
			for j, h := range e.Headers {
				e.Headers[j].Value = bytes.Clone(h.Value)
			}
		}
	}
}
