package segment

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/telemetry"
)

// Metrics are those of all chains of a process.
type Metrics struct {
	count         atomic.Uint64 // creates through this value
	bytes         atomic.Uint64 // and their bytes
	creates       prometheus.Counter
	createErrors  prometheus.Counter
	createSeconds prometheus.Histogram
	createBytes   prometheus.Counter
	buffered      prometheus.Gauge
	cuts          prometheus.Counter
	cutErrors     prometheus.Counter
	merges        prometheus.Counter
	mergeErrors   prometheus.Counter
	feeds         prometheus.Gauge
	slowFeeds     prometheus.Counter

	feedSliceBytes prometheus.Counter
}

// NewMetrics registers the metrics with r, which may be nil. It reuses those that are already registered there, for
// example by a node that was closed and opened again.
func NewMetrics(r prometheus.Registerer) *Metrics {
	m := &Metrics{}
	s := telemetry.Metrics{Prefix: "wpd_segment_", Shared: r}
	m.creates = s.Counter("creates_total", "Objects created by chains; each costs a request. A rise without more bytes means emptier fragments: see flush_interval.")
	m.createErrors = s.Counter("create_errors_total", "Creates that did not store this node's object because the chain was sealed or closed. A rise while the node runs means that another node seals its chains.")
	m.createBytes = s.Counter("create_bytes_total", "Bytes of objects created by chains. Divided by the number of creates, it gives the mean fragment size.")
	m.createSeconds = s.Histogram("create_seconds", "Time until an object was durable; a rise is a slow store.", prometheus.ExponentialBuckets(0.0005, 2, 16))
	m.buffered = s.Gauge("buffered_bytes", "Bytes accepted but not yet durable; at its limit, appenders wait.")
	m.cuts = s.Counter("cuts_total", "Segments cut; each costs a request. A rise means more bytes, or that segments are cut too early.")
	m.cutErrors = s.Counter("cut_errors_total", "Cuts that did not succeed and will be tried again. A rise makes the next start after a crash longer.")
	m.merges = s.Counter("merges_total", "Times that one cut took the place of several, so that the metadata stay small. It follows cuts_total, at about a fifteenth.")
	m.mergeErrors = s.Counter("merge_errors_total", "Merges of cuts that did not succeed; the next cut tries again. A rise without merges makes the metadata grow.")
	m.feeds = s.Gauge("feeds", "Feeds by which other nodes follow the chains of this one. More than one for each other node and chain means that their connections break.")
	m.slowFeeds = s.Counter("slow_feeds_total", "Feeds that ended because the other node was too slow; it begins again. A rise means a network, or a node, that does not keep up.")
	m.feedSliceBytes = s.Counter("feed_slice_bytes_total", "Bytes of small slices sent to the nodes whose readers follow their logs. They save GETs, and may cross zones.")
	return m
}

// opened counts an object 0.
func (m *Metrics) opened() {
	m.count.Add(1)
	m.creates.Inc()
}

func (m *Metrics) created(size int, took time.Duration, err error) {
	if err != nil {
		m.createErrors.Inc()
		return
	}
	m.count.Add(1)
	m.bytes.Add(uint64(size))
	m.creates.Inc()
	m.createBytes.Add(float64(size))
	m.createSeconds.Observe(took.Seconds())
}

// Creates is how many objects were created through this value so far.
func (m *Metrics) Creates() uint64 { return m.count.Load() }

// CreatedBytes is the total size of those objects.
func (m *Metrics) CreatedBytes() uint64 { return m.bytes.Load() }
