package kafka

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/wpd-io/wpd/internal/telemetry"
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
	set            telemetry.Metrics
	closed, errors *prometheus.CounterVec
	received, sent prometheus.Counter

	fetchedSameZone, fetchedOtherZone, fetchedUnknownZone prometheus.Counter
}

type endpointMetrics struct {
	requests prometheus.Counter
	seconds  prometheus.Observer // nil: not timed
}

func (m endpointMetrics) observe(d time.Duration) {
	m.requests.Inc()
	if m.seconds != nil {
		m.seconds.Observe(d.Seconds())
	}
}

func newMetrics(s *Server, fetch *fetchHandler) *metrics {
	m := &metrics{set: telemetry.Metrics{Prefix: "wpd_kafka_"}}
	requests := m.set.CounterVec("requests_total", "Kafka requests that were answered, by API.", "api")
	m.errors = m.set.CounterVec("errors_total", "Topics and partitions that were answered with an error, by API and Kafka's code.", "api", "code")
	m.errors.WithLabelValues("Produce", kerr.RequestTimedOut.Message) // from the start, so that the first one shows as a rise
	bytes := m.set.CounterVec("bytes_total", "Bytes of Kafka requests (received) and responses (sent).", "direction")
	m.received, m.sent = bytes.WithLabelValues("received"), bytes.WithLabelValues("sent")
	fetched := m.set.CounterVec("fetched_bytes_total", "Bytes of records sent to consumers, by their client.rack: this node's zone (same), another (other), or unknown if either has none.", "consumer_zone")
	m.fetchedSameZone = fetched.WithLabelValues("same")
	m.fetchedOtherZone = fetched.WithLabelValues("other")
	m.fetchedUnknownZone = fetched.WithLabelValues("unknown")
	m.closed = m.set.CounterVec("connections_closed_total", "Kafka connections that the node closed, by reason: limit, malformed, denied or stalled. The node's log has the details.", "reason")
	for _, reason := range []string{closedLimit, closedMalformed, closedDenied, closedStalled} {
		m.closed.WithLabelValues(reason)
	}
	seconds := m.set.Histogram("produce_seconds", "Time from the first byte of a Produce request to its response.", prometheus.ExponentialBuckets(0.00025, 2, 17))
	for _, e := range s.endpoints {
		e.metrics.requests = requests.WithLabelValues(e.name)
		if e.start != nil {
			e.metrics.seconds = seconds
		}
	}
	m.set.GaugeFunc("connections", "Open Kafka connections.", func() float64 {
		s.mu.Lock()
		defer s.mu.Unlock()
		return float64(s.conns)
	})
	m.set.GaugeFunc("buffer_bytes", "Memory reserved for Kafka requests and responses in progress. At its limit, large requests wait.", func() float64 {
		return float64(s.memory.used() + fetch.kept.Used())
	})
	m.set.GaugeFunc("fetch_session_bytes", "Memory reserved for the partitions of fetch sessions and of waiting fetches. At its limit, consumers get no session.", func() float64 {
		return float64(fetch.sessions.Used())
	})
	return m
}

// Collectors returns the metrics to register.
func (s *Server) Collectors() []prometheus.Collector { return s.metrics.set.All }
