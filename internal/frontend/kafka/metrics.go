package kafka

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Why the server closed a connection.
const (
	closedLimit     = "limit"
	closedMalformed = "malformed"
	closedDenied    = "denied"
	closedStalled   = "stalled"
)

// metrics has only fixed label values, so that clients cannot add series.
type metrics struct {
	all            []prometheus.Collector
	closed, errors *prometheus.CounterVec
	received, sent prometheus.Counter
}

type endpointMetrics struct {
	requests prometheus.Counter
	seconds  prometheus.Observer // nil: not timed
}

func (m endpointMetrics) observe(d time.Duration) {
	if m.requests.Inc(); m.seconds != nil {
		m.seconds.Observe(d.Seconds())
	}
}

func newMetrics(s *Server) *metrics {
	m := &metrics{}
	counters := func(name, help string, labels ...string) *prometheus.CounterVec {
		c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
		m.all = append(m.all, c)
		return c
	}
	requests := counters("wpd_kafka_requests_total", "Kafka requests that were answered, by API.", "api")
	m.errors = counters("wpd_kafka_errors_total", "Topics and partitions that were answered with an error, by API and Kafka's code.", "api", "code")
	bytes := counters("wpd_kafka_bytes_total", "Bytes of Kafka requests (received) and responses (sent).", "direction")
	m.received, m.sent = bytes.WithLabelValues("received"), bytes.WithLabelValues("sent")
	m.closed = counters("wpd_kafka_connections_closed_total", "Kafka connections that the node closed, by reason: limit, malformed, denied or stalled. The node's log has the details.", "reason")
	for _, reason := range []string{closedLimit, closedMalformed, closedDenied, closedStalled} {
		m.closed.WithLabelValues(reason)
	}
	seconds := prometheus.NewHistogram(prometheus.HistogramOpts{
		Name: "wpd_kafka_produce_seconds", Help: "Time from the first byte of a Produce request to its response.", Buckets: prometheus.ExponentialBuckets(0.00025, 2, 17),
	})
	for _, e := range s.endpoints {
		if e.metrics.requests = requests.WithLabelValues(e.name); e.start != nil {
			e.metrics.seconds = seconds
		}
	}
	m.all = append(m.all, seconds,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "wpd_kafka_connections", Help: "Open Kafka connections."}, func() float64 {
			s.mu.Lock()
			defer s.mu.Unlock()
			return float64(s.conns)
		}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "wpd_kafka_buffer_bytes", Help: "Memory reserved for Kafka requests and responses in progress. At its limit, large requests wait.",
		}, func() float64 {
			return float64(s.frames.used.Load() + s.decoded.used.Load() + s.responses.used.Load() + s.kept.used.Load())
		}))
	return m
}

// Collectors returns the metrics to register.
func (s *Server) Collectors() []prometheus.Collector { return s.metrics.all }
