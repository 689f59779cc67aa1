package tracing

import (
	"context"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Header is the HTTP header and the gRPC metadata key of W3C Trace Context.
const Header = "traceparent"

// spanKey differs from OpenTelemetry's own key. Streams and Writers outlive the call that
// opened them, and that call's span must not become the parent of their batches.
type spanKey struct{}

// Into returns a context that passes the span on to the next stage.
func (s *Span) Into(ctx context.Context) context.Context {
	if s == nil {
		return ctx
	}
	return context.WithValue(ctx, spanKey{}, s)
}

// From returns the span that Into has put into ctx, or nil.
func From(ctx context.Context) *Span {
	if !inUse.Load() {
		return nil
	}
	s, _ := ctx.Value(spanKey{}).(*Span)
	return s
}

// Parse reads the values of a traceparent header. As the standard demands, a malformed or
// repeated header counts as none.
func Parse(values ...string) trace.SpanContext {
	if len(values) != 1 {
		return trace.SpanContext{}
	}
	return trace.SpanContextFromContext(propagation.TraceContext{}.Extract(context.Background(), propagation.MapCarrier{Header: values[0]}))
}

// Traceparent returns the header's value for the span.
func (s *Span) Traceparent() string {
	carrier := propagation.MapCarrier{}
	propagation.TraceContext{}.Inject(trace.ContextWithSpanContext(context.Background(), s.Context()), carrier)
	return carrier[Header]
}
