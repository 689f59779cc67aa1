package bucketjournal

import "github.com/prometheus/client_golang/prometheus"

var (
	upDesc = prometheus.NewDesc("wpd_journal_bucket_up",
		"1 while the node can use a journal bucket. wpd status says why it cannot.", []string{"bucket"}, nil)
	requestsDesc = prometheus.NewDesc("wpd_journal_bucket_requests_total",
		"Attempts made at a journal bucket, by operation. The creates make most of its cost.", []string{"bucket", "op"}, nil)
	bytesDesc = prometheus.NewDesc("wpd_journal_bucket_created_bytes_total",
		"Bytes sent to a journal bucket. S3 Express One Zone charges for them.", []string{"bucket"}, nil)
	secondsDesc = prometheus.NewDesc("wpd_journal_bucket_create_seconds_total",
		"Time of the attempts to create an object in a journal bucket. Divide its rate by that of the creates for their mean.", []string{"bucket"}, nil)
)

// MeterCollector exports the metrics of a node's journal buckets.
type MeterCollector struct {
	Meters []*Meter
	// Problems returns, for each Meter, why its bucket cannot be used, or nil.
	Problems func() []error
}

// Describe implements prometheus.Collector.
func (*MeterCollector) Describe(descs chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{upDesc, requestsDesc, bytesDesc, secondsDesc} {
		descs <- d
	}
}

// Collect implements prometheus.Collector.
func (c *MeterCollector) Collect(metrics chan<- prometheus.Metric) {
	problems := c.Problems()
	seen := make(map[string]bool)
	for i, m := range c.Meters {
		if seen[m.URL] {
			continue // each mem:// is a bucket of its own, and a repeated series would fail the scrape
		}
		seen[m.URL] = true
		up := 1.0
		if problems[i] != nil {
			up = 0
		}
		n := m.Counts()
		metrics <- prometheus.MustNewConstMetric(upDesc, prometheus.GaugeValue, up, m.URL)
		metrics <- prometheus.MustNewConstMetric(bytesDesc, prometheus.CounterValue, float64(n.CreatedBytes), m.URL)
		metrics <- prometheus.MustNewConstMetric(secondsDesc, prometheus.CounterValue, n.CreateTime.Seconds(), m.URL)
		for op, count := range map[string]uint64{"create": n.Create, "read": n.Read, "list": n.List, "delete": n.Delete} {
			metrics <- prometheus.MustNewConstMetric(requestsDesc, prometheus.CounterValue, float64(count), m.URL, op)
		}
	}
}
