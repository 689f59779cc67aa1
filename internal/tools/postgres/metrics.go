package postgres

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// Metrics are those of one receiver.
type Metrics struct {
	streaming, synchronous, lag, timeline prometheus.Gauge
	received, failures                    prometheus.Counter
}

// NewMetrics registers the metrics of the receiver of a database.
func NewMetrics(registry prometheus.Registerer, name string) *Metrics {
	with := promauto.With(prometheus.WrapRegistererWith(prometheus.Labels{"database": name}, registry))
	gauge := func(name, help string) prometheus.Gauge {
		return with.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	}
	counter := func(name, help string) prometheus.Counter {
		return with.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	}
	return &Metrics{
		streaming:   gauge("wpd_pg_streaming", "1 while this receiver confirms WAL to PostgreSQL, and 0 while it connects or stands by."),
		synchronous: gauge("wpd_pg_synchronous", "1 while this receiver streams and the server's settings make commits wait for it, and otherwise 0."),
		lag:         gauge("wpd_pg_lag_bytes", "WAL that the server had written and wpd had not acknowledged, at the last report to the server."),
		timeline:    gauge("wpd_pg_timeline", "The timeline that this receiver streamed last."),
		received:    counter("wpd_pg_received_bytes_total", "WAL that this receiver has appended."),
		failures:    counter("wpd_pg_connection_failures_total", "Connections that failed or could not be made. Standing by does not count."),
	}
}
