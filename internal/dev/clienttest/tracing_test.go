package clienttest

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
	"github.com/wpd-io/wpd/node"
	"github.com/wpd-io/wpd/wal/api"
)

func TestOffAllocatesNothing(t *testing.T) {
	off, ctx, err := tracing.New(nil, "n1"), t.Context(), errors.New("failed")
	require.Zero(t, testing.AllocsPerRun(100, func() {
		span := off.Receive(trace.SpanContext{}, "http", time.Now())
		span.Describe(1, 2, 3)
		tracing.From(span.Into(ctx)).Child(tracing.Forward).End(err)
		span.Answer(api.Ack{}, nil)
	}))
}

// BenchmarkOn is BenchmarkOff with spans that are made and then discarded.
func BenchmarkOn(b *testing.B) {
	for _, c := range []struct {
		name  string
		ratio float64
	}{{"1%", 0.01}, {"all", 1}} {
		b.Run(c.name, func(b *testing.B) {
			p := sdktrace.NewTracerProvider(sdktrace.WithBatcher(tracetest.NewNoopExporter()),
				sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(c.ratio))))
			benchAppends(b, node.Config{TracerProvider: p}, func(c *wpd.Client) { c.SetTracerProvider(p) })
			require.NoError(b, p.Shutdown(b.Context()))
		})
	}
}
