package clienttest

import (
	"testing"

	"github.com/stretchr/testify/require"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/node"
)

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
