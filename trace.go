package wpd

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/wal/api"
)

// SetTracerProvider makes the Writers that are opened afterwards record OpenTelemetry spans, and
// pass the trace on to the nodes. An append's span is a child of the span in its context. nil, the
// default, turns tracing off. The provider's span processors must not block, so use a batch span
// processor to export. docs/operations/monitor.md#tracing describes the spans.
func (c *Client) SetTracerProvider(p trace.TracerProvider) { c.tracer.Store(tracing.New(p, "")) }

// tracedCall is a call that appends, on a Writer that traces.
type tracedCall struct {
	tracer *tracing.Tracer
	log    *Log
	parent trace.SpanContext
	start  time.Time
}

// traceCall returns nil if the writer does not trace. It is small enough to be inlined, which
// keeps the result off the heap.
func (w *Writer) traceCall(ctx context.Context) *tracedCall {
	if w.tracer == nil {
		return nil
	}
	return new(tracedCall).begin(ctx, w)
}

func (c *tracedCall) begin(ctx context.Context, w *Writer) *tracedCall {
	*c = tracedCall{w.tracer, w.handle, trace.SpanContextFromContext(ctx), time.Now()}
	return c
}

func (c *tracedCall) span() *tracing.Span {
	s := c.tracer.Start(c.parent, tracing.Append, c.start)
	s.Text("wpd.log.name", c.log.name)
	return s
}

// refused records a call whose entries did not get into a batch.
func (c *tracedCall) refused(err error) {
	if c != nil {
		c.span().End(err)
	}
}

// joined records that the call's entries are in b, from index i on. Consecutive calls with the
// same parent share a span, so a bulk load has one per batch, not one per entry.
func (c *tracedCall) joined(b *batch, i int) {
	if c != nil && (b.trace == nil || !b.trace.parent.Equal(c.parent)) {
		c.addSpan(b, i)
	}
}

func (c *tracedCall) addSpan(b *batch, i int) {
	span := c.span()
	if b.trace == nil {
		b.trace = &batchTrace{lead: span}
	}
	t := b.trace
	t.parent = c.parent
	if !span.Sampled() {
		return
	}
	if len(t.appends) == 0 {
		t.lead = span
	}
	t.appends = append(t.appends, sampledAppend{span, span.ChildAt(tracing.Batch, c.start), i})
}

// batchTrace holds the spans of a batch. A batch can carry only one trace to the nodes.
type batchTrace struct {
	parent  trace.SpanContext // of the latest call
	lead    *tracing.Span     // the span whose trace is carried: the first sampled append, or else the first
	appends []sampledAppend
}

type sampledAppend struct {
	span  *tracing.Span
	wait  *tracing.Span // until the first attempt
	index int           // of its first entry in the batch
}

// attempt starts the span of one attempt to send a batch. The other appends link to it.
func (t *batchTrace) attempt(r api.AppendRequest) *tracing.Span {
	if t == nil {
		return nil
	}
	now := time.Now()
	send := t.lead.ChildAt(tracing.Send, now)
	send.Describe(r.Log, r.Batch.Count(), r.Batch.Len())
	for _, a := range t.appends {
		a.wait.EndAt(now, nil)
		if a.span != t.lead {
			a.span.Link(send)
		}
	}
	return send
}

// settled ends the spans of the batch's appends.
func (t *batchTrace) settled(ack api.Ack, err error) {
	if t == nil {
		return
	}
	for _, a := range t.appends {
		a.wait.End(err) // if it was never sent
		own := ack
		own.From += LSN(a.index)
		a.span.Answer(own, err)
	}
}
