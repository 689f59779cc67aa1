package wpd

import (
	"context"
	"io"
	"math"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// asyncValuesMax bounds a writer's unfinished large values. Each has a goroutine and an open span.
const asyncValuesMax = 64

// AppendValueAsync is like AppendValue, but returns before the value is durable, as AppendAsync does. It has then
// read all of r and copied the headers. It blocks while the writer's buffer is full (see InFlight), or while 64
// large values are unfinished. ctx bounds the call and has no other effect. The Pending has the outcome, and the
// next Flush or Close also returns the first error.
//
// The value follows the writer's earlier appends, and precedes those that begin after the call has returned. These
// wait until the chunks of a large value are durable. With ProducerID, the call waits for the earlier appends
// before it sends the first chunk. The number of chunks is not known in advance, so take the next IfTail from
// Pending.Ack.
func (w *Writer) AppendValueAsync(ctx context.Context, r io.Reader, headers []Header, opts ...AppendOption) *Pending {
	o := makeOptions(opts)
	small, large, err := w.readValue(r, headers, o)
	switch {
	case err != nil:
		return w.refuseBatch(w.client.explain(err), o, true)
	case large == nil && len(opts) == 0:
		return w.AppendAsync(ctx, Entry{Headers: headers, Data: small})
	case large == nil:
		return w.queueBatch(ctx, []Entry{{Headers: headers, Data: small}}, o, true)
	}
	pending, err := w.queueLarge(ctx, large, headers, o)
	if err != nil {
		return w.refuseBatch(w.client.explain(notStored(err)), o, true)
	}
	return pending
}

// FirstLSN is like Wait, but returns the LSN of the first chunk for a large value of AppendValueAsync. A
// fork at that LSN has no part of the value, and a trim before it keeps the value whole.
func (p *Pending) FirstLSN(ctx context.Context) (LSN, error) {
	lsn, err := p.Wait(ctx)
	if err == nil && p.batch.firstChunk != 0 {
		return p.batch.firstChunk, nil
	}
	return lsn, err
}

// A final entry names the LSN of the first chunk, and must not be stored if a chunk is refused. So it is queued
// with a turn, like an atomic append, and the writer sends nothing behind it until the chunks are durable. The
// chunks have taken their part of the budget by then, so the appends that wait cannot block them.

// queueLarge sends the chunks of a value, and queues its final entry.
func (w *Writer) queueLarge(ctx context.Context, r io.Reader, headers []Header, o appendOptions) (*Pending, error) {
	if err := w.awaitFewerValues(ctx); err != nil {
		return nil, err
	}
	a, err := w.beginLarge(ctx, headers, o, true)
	if err != nil {
		return nil, err
	}
	if err := a.sendChunks(ctx, r); err != nil {
		a.end(ctx, 0, nil)
		return nil, err
	}
	a.headers = cloneEntry(fragment.Entry{Headers: headers}).Headers
	a.value.First = math.MaxUint64 // the entry takes no more of the budget once this is known
	o.endsValue = true
	o.awaitsChunks = true
	final := w.queueBatch(ctx, a.finalEntry(), o, true).batch

	// The caller, Flush and Close wait for result, so that no span holds back a trim that follows them.
	result := &batch{done: make(chan struct{})}
	w.mu.Lock()
	w.asyncValues = append(w.asyncValues, result)
	w.mu.Unlock()
	go a.finish(context.WithoutCancel(ctx), final, result)
	return &Pending{batch: result, count: 1}, nil
}

// awaitFewerValues waits until the writer may begin another large value.
func (w *Writer) awaitFewerValues(ctx context.Context) error {
	for {
		unfinished := w.unfinishedValues()
		if len(unfinished) < asyncValuesMax {
			return nil
		}
		if err := w.awaitSettled(ctx, unfinished[:1]); err != nil {
			return err
		}
	}
}

func (w *Writer) unfinishedValues() []*batch {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.asyncValues)
}

// finish does all that follows the call, and then gives result the outcome of final.
func (a *largeAppend) finish(ctx context.Context, final, result *batch) {
	w := a.writer
	whileQueued, cancel := context.WithCancel(ctx)
	go func() {
		<-final.done
		cancel()
	}()
	if (turn{w, final}).await(whileQueued) == nil {
		a.release(whileQueued, final)
	}
	lsn, err := final.wait(ctx, 0)
	a.end(ctx, lsn, err)

	w.mu.Lock()
	defer w.mu.Unlock()
	result.ack = final.ack
	result.err = err
	result.firstChunk = a.value.First
	result.settled = true
	close(result.done)
	w.asyncValues = slices.DeleteFunc(w.asyncValues, func(b *batch) bool { return b == result })
}

// release makes final an ordinary batch once the chunks are durable, or fails it. It must be final's turn: it is
// at the front of the queue then, and nothing is in flight.
func (a *largeAppend) release(ctx context.Context, final *batch) {
	w := a.writer
	var complete *batch
	err := a.awaitChunks(ctx)
	if err == nil {
		complete, err = w.batcher.atomicBatch(a.finalEntry())
	}
	if err != nil {
		err = w.client.explain(notStored(err))
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case final.settled: // the writer has ended
	case err != nil:
		w.failLocked(w.batcher.take(false), err)
	default:
		final.builder = complete.builder
		final.ifTail = a.finalOptions().ifTail
		final.turn = nil
	}
	w.signal()
}
