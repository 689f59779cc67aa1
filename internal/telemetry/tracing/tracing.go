// Package tracing makes the OpenTelemetry spans of an append. docs/operations/monitor.md#tracing describes them.
//
// It uses only the OpenTelemetry API. A nil *Tracer means that tracing is off, and gives nil
// spans. Every method of a nil *Span does nothing, and allocates nothing.
package tracing

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// A Stage is a part of an append that has a span.
type Stage struct {
	name string
	kind trace.SpanKind
}

// The stages, in the order in which an append passes them.
var (
	Append  = Stage{"wpd.append", trace.SpanKindInternal}
	Batch   = Stage{"wpd.batch", trace.SpanKindInternal}
	Send    = Stage{"wpd.send", trace.SpanKindClient}
	Receive = Stage{"wpd.receive", trace.SpanKindServer}
	Forward = Stage{"wpd.forward", trace.SpanKindClient}
	Queue   = Stage{"wpd.queue", trace.SpanKindInternal}
	Journal = Stage{"wpd.journal", trace.SpanKindInternal}
	Store   = Stage{"wpd.store", trace.SpanKindClient}
)

// Tracer starts spans. Safe for concurrent use.
type Tracer struct {
	tracer trace.Tracer
	common []attribute.KeyValue
}

// inUse spares a process that never traces the search through a context for each batch.
var inUse atomic.Bool

// New returns a Tracer, or nil for a nil provider. node is the node's name, empty in a client.
func New(p trace.TracerProvider, node string) *Tracer {
	if p == nil {
		return nil
	}
	inUse.Store(true)
	t := &Tracer{tracer: p.Tracer("github.com/wpd-io/wpd")}
	if node != "" {
		t.common = []attribute.KeyValue{attribute.String("wpd.node", node)}
	}
	return t
}

// Start starts a span at the given time. Without a valid parent it begins a new trace.
func (t *Tracer) Start(parent trace.SpanContext, stage Stage, at time.Time) *Span {
	if t == nil {
		return nil
	}
	_, span := t.tracer.Start(trace.ContextWithSpanContext(context.Background(), parent), stage.name,
		trace.WithSpanKind(stage.kind), trace.WithTimestamp(at), trace.WithAttributes(t.common...))
	return &Span{t, span}
}

// Receive starts the span of a node that was sent an append. protocol names the API that was used.
func (t *Tracer) Receive(parent trace.SpanContext, protocol string, at time.Time) *Span {
	s := t.Start(parent, Receive, at)
	s.Text("wpd.protocol", protocol)
	return s
}

// Span is one stage of one append. Safe for concurrent use.
type Span struct {
	tracer *Tracer
	span   trace.Span
}

// Recording reports whether the span is sampled and has not ended.
func (s *Span) Recording() bool { return s != nil && s.span.IsRecording() }

// Sampled reports whether the span's children are recorded, also after it has ended.
func (s *Span) Sampled() bool { return s != nil && s.span.SpanContext().IsSampled() }

// Context returns what another process needs to continue the trace. That includes the decision
// not to sample it, without which each node would decide anew.
func (s *Span) Context() trace.SpanContext {
	if s == nil {
		return trace.SpanContext{}
	}
	return s.span.SpanContext()
}

// Child starts a span below s now.
func (s *Span) Child(stage Stage) *Span {
	if s == nil {
		return nil
	}
	return s.ChildAt(stage, time.Now())
}

// ChildAt starts a span below s at the given time.
func (s *Span) ChildAt(stage Stage, at time.Time) *Span {
	if s == nil {
		return nil
	}
	return s.tracer.Start(s.Context(), stage, at)
}

// Link points from s to a span of another trace.
func (s *Span) Link(to *Span) {
	if s.Recording() {
		s.span.AddLink(trace.Link{SpanContext: to.Context()})
	}
}

// Text sets an attribute. The value must not come from an entry or a credential.
func (s *Span) Text(key, value string) {
	if s.Recording() {
		s.span.SetAttributes(attribute.String(key, value))
	}
}

// Number sets an attribute.
func (s *Span) Number(key string, value int64) {
	if s.Recording() {
		s.span.SetAttributes(attribute.Int64(key, value))
	}
}

// Describe records the log and the size of an append.
func (s *Span) Describe(log fragment.LogID, entries, bytes int) {
	s.Number("wpd.log.id", int64(log))
	s.Number("wpd.entries", int64(entries))
	s.Number("wpd.bytes", int64(bytes))
}

// Answer ends the span with the outcome of its batch.
func (s *Span) Answer(ack api.Ack, err error) {
	if err == nil && s.Recording() {
		s.Number("wpd.lsn", int64(ack.From))
		s.Text("wpd.durability", ack.Durability.String())
	}
	s.End(err)
}

// End ends the span now.
func (s *Span) End(err error) {
	if s.Recording() {
		s.EndAt(time.Now(), err)
	}
}

// EndAt ends the span at the given time.
func (s *Span) EndAt(at time.Time, err error) {
	if err != nil {
		s.Fail(errorType(err))
	}
	if s != nil {
		s.span.End(trace.WithTimestamp(at))
	}
}

// Fail marks the span as failed.
func (s *Span) Fail(errorType string) {
	if s.Recording() {
		s.Text("error.type", errorType)
		s.span.SetStatus(codes.Error, errorType)
	}
}

// errorKinds lists an error before those that it may wrap.
var errorKinds = []error{
	api.ErrUncertain, api.ErrMoved, api.ErrUnavailable, api.ErrDeleted, api.ErrNotFound, api.ErrUnknownProducer,
	api.ErrStored, api.ErrClosed, api.ErrNotAllowed, api.ErrInvalid, context.Canceled, context.DeadlineExceeded,
}

// errorType names the kind of an error. The error's own text may quote what a client sent.
func errorType(err error) string {
	for _, kind := range errorKinds {
		if errors.Is(err, kind) {
			return kind.Error()
		}
	}
	for errors.Unwrap(err) != nil {
		err = errors.Unwrap(err)
	}
	return fmt.Sprintf("%T", err)
}
