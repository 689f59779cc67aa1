package wal

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chains"
)

// appendTrace traces a sampled append at its log's writer. It is nil if the append is not sampled. Each span is created
// when its stage ends, so a stage that never ends leaves no span open.
type appendTrace struct {
	parent  *tracing.Span
	arrived time.Time
}

func traceOf(ctx context.Context) *appendTrace {
	if parent := tracing.From(ctx); parent.Sampled() {
		return &appendTrace{parent, time.Now()}
	}
	return nil
}

// waiter returns w, or a waiter that also records the stages of the append on chain c.
func (t *appendTrace) waiter(c *chains.Chain, w segment.Waiter) segment.Waiter {
	switch {
	case t == nil:
		return w
	case c.Journaled():
		return &journalTrace{t, w, time.Now()}
	}
	return &bucketTrace{appendTrace: t, next: w}
}

func (t *appendTrace) queued(until time.Time, err error) {
	t.parent.ChildAt(tracing.Queue, t.arrived).EndAt(until, err)
}

// Created is called by the chain when the create of the append's fragment has ended.
func (t *appendTrace) Created(key string, bytes int, start, end time.Time, err error) {
	s := t.parent.ChildAt(tracing.Store, start)
	s.Text("wpd.object", key)
	s.Number("wpd.object.bytes", int64(bytes))
	s.EndAt(end, chainError(err))
}

// bucketTrace follows an append that waits in the queue until its fragment's create starts.
// The chain calls Created, if at all, before Settled.
type bucketTrace struct {
	*appendTrace
	next    segment.Waiter
	created bool
}

func (t *bucketTrace) Created(key string, bytes int, start, end time.Time, err error) {
	t.created = true
	t.queued(start, nil)
	t.appendTrace.Created(key, bytes, start, end, err)
}

func (t *bucketTrace) Settled(err error) {
	if !t.created {
		t.queued(time.Now(), chainError(err))
	}
	t.next.Settled(err)
}

// journalTrace follows an append that goes to the journals at once, and is uploaded after its answer.
type journalTrace struct {
	*appendTrace
	next  segment.Waiter
	taken time.Time
}

func (t *journalTrace) Settled(err error) {
	t.queued(t.taken, nil)
	t.parent.ChildAt(tracing.Journal, t.taken).End(chainError(err))
	t.next.Settled(err)
}

func chainError(err error) error {
	if err == nil {
		return nil
	}
	return overError(err)
}
