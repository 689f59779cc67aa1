package cli

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/go-logr/logr"
	"github.com/spf13/cobra"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/exporters/stdout/stdouttrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
)

// traced makes a command export the spans of its appends if the environment asks for that.
func traced(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.Long += "\n\nOTEL_EXPORTER_OTLP_ENDPOINT turns on OpenTelemetry traces; see docs/operations/monitor.md."
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		provider, err := startTraceExport(cmd.Context(), cmd.ErrOrStderr())
		if err != nil {
			// The variables may be meant for other programs, so they must not stop a command.
			fmt.Fprintf(cmd.ErrOrStderr(), "warning: traces are off: %v\n", err)
		}
		if provider != nil {
			defer provider.Close()
			ctx := trace.ContextWithSpanContext(cmd.Context(), tracing.Parse(os.Getenv("TRACEPARENT")))
			wiring := connect.WiringOf(ctx)
			wiring.TracerProvider = provider
			cmd.SetContext(connect.WithWiring(ctx, wiring))
		}
		return run(cmd, args)
	}
	return cmd
}

const (
	// traceFlushTimeout is the most that a collector can delay the exit.
	traceFlushTimeout = 2 * time.Second
	// traceWarnEvery limits the warnings about a collector that stays down.
	traceWarnEvery = time.Minute
)

// traceProvider exports spans in the background, as the standard OTEL_* variables ask. When its queue is full it drops
// them, so an append never waits for the collector.
type traceProvider struct {
	*sdktrace.TracerProvider
	settings traceSettings

	mu     sync.Mutex
	warn   func(error)
	warned time.Time
}

// startTraceExport returns nil if the environment asks for no traces. Its errors name a wrong variable.
// Warnings, and the spans of the console exporter, go to stderr. It connects to nothing yet.
func startTraceExport(ctx context.Context, stderr io.Writer) (*traceProvider, error) {
	s, err := readTraceSettings(os.Getenv)
	if err != nil || s.exporter == exporterNone {
		return nil, err
	}
	// The SDK reports to these process-wide hooks. Its log would quote headers, and what it
	// would say of the variables, readTraceSettings has checked.
	otel.SetLogger(logr.Discard())
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(error) {}))
	// No process attributes: the command line may hold secrets.
	res, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithHost(),
		resource.WithAttributes(attribute.String("service.name", "wpd"), attribute.String("service.version", release.ReadBuild().Version)),
		resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("describe this process for traces: %w", err)
	}
	exporter, err := s.open(ctx, stderr)
	if err != nil {
		return nil, fmt.Errorf("set up the export of traces: %w", err)
	}
	p := &traceProvider{
		TracerProvider: sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(res), sdktrace.WithSampler(s.sampler)),
		settings:       s,
		warn:           func(err error) { fmt.Fprintf(stderr, "warning: spans were not exported to %s: %v\n", s.target(), err) },
	}
	otel.SetErrorHandler(otel.ErrorHandlerFunc(p.failed))
	return p, nil
}

// open makes the exporter, which reads headers, certificates and timeouts from the environment itself.
func (s traceSettings) open(ctx context.Context, stderr io.Writer) (sdktrace.SpanExporter, error) {
	switch {
	case s.exporter == exporterConsole:
		return stdouttrace.New(stdouttrace.WithWriter(stderr))
	case s.protocol == protocolGRPC:
		return otlptracegrpc.New(ctx, otlptracegrpc.WithEndpointURL(s.endpoint))
	case s.protocol == protocolJSON:
		return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(s.endpoint), otlptracehttp.WithEncoding(otlptracehttp.EncodingJSON))
	}
	return otlptracehttp.New(ctx, otlptracehttp.WithEndpointURL(s.endpoint))
}

// LogTo sends later warnings to a server's log, and says there where the spans go.
func (p *traceProvider) LogTo(log *slog.Logger) {
	log.Info("exporting traces", "to", p.settings.target(), "sampler", p.settings.samplerName)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.warn = func(err error) { log.Warn("spans were not exported", "to", p.settings.target(), "err", err) }
}

func (p *traceProvider) failed(err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.warn != nil && time.Since(p.warned) >= traceWarnEvery {
		p.warned = time.Now()
		p.warn(err)
	}
}

// Close exports the remaining spans, for at most traceFlushTimeout. A failure is only a warning.
func (p *traceProvider) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), traceFlushTimeout)
	defer cancel()
	if err := p.Shutdown(ctx); err != nil {
		p.failed(fmt.Errorf("gave up after %v: %w", traceFlushTimeout, err))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.warn = nil // an export may still be running, and the command's error must be the last line
}
