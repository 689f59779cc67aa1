package tracing

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/wpd-io/wpd/wal/api"
)

const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

// recorder stands in for OpenTelemetry's SDK, which the package does not link.
type recorder struct {
	noop.Tracer
	spans []*recordedSpan
}

type provider struct {
	noop.TracerProvider
	tracer trace.Tracer
}

func (p provider) Tracer(string, ...trace.TracerOption) trace.Tracer { return p.tracer }

func (r *recorder) Start(ctx context.Context, name string, options ...trace.SpanStartOption) (context.Context, trace.Span) {
	s := &recordedSpan{name: name, parent: trace.SpanContextFromContext(ctx), attributes: map[string]any{}}
	config := trace.NewSpanStartConfig(options...)
	s.SetAttributes(config.Attributes()...)
	r.spans = append(r.spans, s)
	s.id = trace.SpanID{7: byte(len(r.spans))}
	return ctx, s
}

type recordedSpan struct {
	noop.Span
	name       string
	id         trace.SpanID
	parent     trace.SpanContext
	attributes map[string]any
	status     codes.Code
	ended      bool
}

func (s *recordedSpan) SpanContext() trace.SpanContext   { return s.parent.WithSpanID(s.id) }
func (s *recordedSpan) IsRecording() bool                { return !s.ended }
func (s *recordedSpan) SetStatus(c codes.Code, _ string) { s.status = c }
func (s *recordedSpan) End(...trace.SpanEndOption)       { s.ended = true }

func (s *recordedSpan) SetAttributes(all ...attribute.KeyValue) {
	for _, a := range all {
		s.attributes[string(a.Key)] = a.Value.AsInterface()
	}
}

func TestAnAppendContinuesItsCallersTrace(t *testing.T) {
	var r recorder
	received := New(provider{tracer: &r}, "n1").Receive(Parse(traceparent), "http", time.Now())
	received.Describe(7, 2, 100)
	forward := From(received.Into(t.Context())).Child(Forward)
	require.Equal(t, "00-0af7651916cd43dd8448eb211c80319c-0000000000000002-01", forward.Traceparent())
	forward.Answer(api.Ack{From: 5}, api.ErrMoved)
	received.Answer(api.Ack{From: 5, Durability: api.DurabilityJournal}, nil)

	outer, inner := r.spans[0], r.spans[1]
	require.Equal(t, "wpd.receive", outer.name)
	require.Equal(t, map[string]any{
		"wpd.node": "n1", "wpd.protocol": "http", "wpd.log.id": int64(7), "wpd.entries": int64(2), "wpd.bytes": int64(100),
		"wpd.lsn": int64(5), "wpd.durability": "journal",
	}, outer.attributes)
	require.Equal(t, codes.Unset, outer.status)
	require.Equal(t, outer.id, inner.parent.SpanID())
	require.Equal(t, map[string]any{"wpd.node": "n1", "error.type": api.ErrMoved.Error()}, inner.attributes)
	require.Equal(t, codes.Error, inner.status)
	require.True(t, outer.ended && inner.ended)
}

func TestAMalformedOrRepeatedHeaderCountsAsNone(t *testing.T) {
	require.True(t, Parse(traceparent).IsSampled())
	for _, values := range [][]string{nil, {""}, {traceparent[1:]}, {traceparent, traceparent}} {
		require.False(t, Parse(values...).IsValid(), "%q", values)
	}
}

func TestErrorTypeQuotesNothingOfAClient(t *testing.T) {
	for want, err := range map[string]error{
		api.ErrInvalid.Error():   fmt.Errorf("%w: the header hunter2", api.ErrInvalid),
		api.ErrUncertain.Error(): fmt.Errorf("%w: %w", api.ErrUnavailable, api.ErrUncertain),
		api.ErrDeleted.Error():   api.ErrDeleted,
		"*errors.errorString":    fmt.Errorf("append: %w", errors.New("hunter2")),
	} {
		require.Equal(t, want, errorType(err))
	}
}

func TestOffAllocatesNothing(t *testing.T) {
	off, ctx, err := New(nil, "n1"), t.Context(), errors.New("failed")
	require.Zero(t, testing.AllocsPerRun(100, func() {
		span := off.Receive(trace.SpanContext{}, "http", time.Now())
		span.Describe(1, 2, 3)
		From(span.Into(ctx)).Child(Forward).End(err)
		span.Answer(api.Ack{}, nil)
	}))
}
