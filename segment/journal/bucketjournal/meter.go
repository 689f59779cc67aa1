package bucketjournal

import (
	"context"
	"errors"
	"io/fs"
	"iter"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/blobstore"
)

// failingAfter is how long all requests must have failed before a Meter reports that.
const failingAfter = 10 * time.Second

// MeterCounts are the attempts at one bucket, with retries and hedges.
type MeterCounts struct {
	blobstore.Requests
	CreatedBytes uint64
	CreateTime   time.Duration // of all attempts together
}

// Meter counts a node's requests to one journal bucket, for their cost and their metrics. It is safe for concurrent use.
type Meter struct {
	URL string // without secrets

	mu           sync.Mutex
	counts       MeterCounts
	failingSince time.Time // zero if the last attempt was answered
	failure      error
}

// Watch returns a view of a bucket whose requests the Meter counts.
func (m *Meter) Watch(b *blobstore.Bucket) *blobstore.Bucket {
	return b.Through(func(raw blobstore.Raw) blobstore.Raw { return metered{raw, m} })
}

// Counts returns the attempts that have ended.
func (m *Meter) Counts() MeterCounts {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.counts
}

// Failure returns the last error of a bucket whose requests keep failing; otherwise nil. An idle node has
// no chain that would notice such a bucket, but its sweeps make requests.
func (m *Meter) Failure() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.failure
}

// record counts an attempt with count, and notes its outcome.
func (m *Meter) record(ctx context.Context, err error, count func(*MeterCounts)) {
	m.mu.Lock()
	defer m.mu.Unlock()
	count(&m.counts)
	switch {
	case err == nil || errors.Is(err, fs.ErrExist) || errors.Is(err, fs.ErrNotExist):
		m.failingSince = time.Time{}
		m.failure = nil
	case errors.Is(context.Cause(ctx), context.Canceled): // by the caller, which says nothing about the bucket
	case m.failingSince.IsZero():
		m.failingSince = time.Now()
	case time.Since(m.failingSince) >= failingAfter:
		m.failure = err
	}
}

type metered struct {
	blobstore.Raw
	meter *Meter
}

func (s metered) Create(ctx context.Context, key string, parts [][]byte) error {
	began := time.Now()
	err := s.Raw.Create(ctx, key, parts)
	s.meter.record(ctx, err, func(c *MeterCounts) {
		c.Create++
		c.CreatedBytes += uint64(blobstore.Size(parts))
		c.CreateTime += time.Since(began)
	})
	return err
}

func (s metered) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	data, size, err := s.Raw.ReadRange(ctx, key, offset, length)
	s.meter.record(ctx, err, func(c *MeterCounts) { c.Read++ })
	return data, size, err
}

func (s metered) Delete(ctx context.Context, key string) error {
	err := s.Raw.Delete(ctx, key)
	s.meter.record(ctx, err, func(c *MeterCounts) { c.Delete++ })
	return err
}

func (s metered) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		var last error
		for key, err := range s.Raw.List(ctx, prefix, after) {
			last = err
			if !yield(key, err) {
				break
			}
		}
		s.meter.record(ctx, last, func(c *MeterCounts) { c.List++ })
	}
}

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
