package server

import (
	"context"
	"time"

	"go.opentelemetry.io/otel/trace"
	"google.golang.org/grpc/metadata"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/rpc"
)

// traceCall starts the span of a call that makes one append.
func (s *Server) traceCall(ctx context.Context, protocol string) *tracing.Span {
	if s.tracer == nil {
		return nil
	}
	return s.tracer.Receive(tracing.Parse(metadata.ValueFromIncomingContext(ctx, tracing.Header)...), protocol, time.Now())
}

// incomingTrace is what the span of a batch needs. It starts once the batch is complete,
// so that a stream that breaks leaves none open.
type incomingTrace struct {
	tracer  *tracing.Tracer
	arrived time.Time
	parent  trace.SpanContext
}

func (s *Server) traceIncoming() *incomingTrace {
	if s.tracer == nil {
		return nil
	}
	return &incomingTrace{tracer: s.tracer, arrived: time.Now()}
}

// read takes the parent from a batch's first part, after its data was taken.
func (t *incomingTrace) read(f *rpc.AppendFrame, h *rpc.AppendHead) error {
	if t == nil || h.Request == 0 {
		return nil
	}
	err := f.Finish(h)
	t.parent = h.Trace()
	return err
}

func (t *incomingTrace) start(log fragment.LogID, b fragment.Batch) *tracing.Span {
	if t == nil {
		return nil
	}
	span := t.tracer.Receive(t.parent, "LogService", t.arrived)
	span.Describe(log, b.Count(), b.Len())
	return span
}
