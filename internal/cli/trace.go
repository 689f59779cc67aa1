package cli

import (
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"go.opentelemetry.io/otel/trace"

	"github.com/wpd-io/wpd/internal/cli/connect"
	"github.com/wpd-io/wpd/internal/telemetry/tracing"
)

// traced makes a command export the spans of its appends if the environment asks for that.
func traced(cmd *cobra.Command) *cobra.Command {
	run := cmd.RunE
	cmd.Long += "\n\nOTEL_EXPORTER_OTLP_ENDPOINT turns on OpenTelemetry traces; see docs/operations/tracing.md."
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
