package sim

import (
	"context"
	"log/slog"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
)

// alarms is a slog.Handler that fails the run when the scrub or a compaction reports damage.
// No fault of the simulation damages an object.
type alarms struct{ w *world }

// Enabled implements slog.Handler.
func (alarms) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelError }

// WithAttrs implements slog.Handler.
func (a alarms) WithAttrs([]slog.Attr) slog.Handler { return a }

// WithGroup implements slog.Handler.
func (a alarms) WithGroup(string) slog.Handler { return a }

// Handle implements slog.Handler.
func (a alarms) Handle(_ context.Context, r slog.Record) error {
	if strings.Contains(r.Message, "damaged") || strings.Contains(r.Message, "cannot read") {
		var attrs []slog.Attr
		for attr := range r.Attrs {
			attrs = append(attrs, attr)
		}
		a.w.Errorf("a false alarm: %s %v", r.Message, attrs)
	}
	return nil
}

// counters is a registry that keeps the counters of a node that has closed.
type counters struct{ *prometheus.Registry }

// Unregister implements prometheus.Registerer.
func (r counters) Unregister(c prometheus.Collector) bool {
	_, counter := c.(prometheus.Counter)
	return counter || r.Registry.Unregister(c)
}
