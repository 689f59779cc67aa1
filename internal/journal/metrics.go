package journal

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

const metricPrefix = "wpd_journal_"

type metrics struct {
	fsync   prometheus.Histogram
	damaged prometheus.Counter
	recent  atomic.Int64 // moving average of fsync, in nanoseconds
}

func newMetrics() *metrics {
	return &metrics{
		fsync: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name: metricPrefix + "fsync_seconds", Buckets: prometheus.ExponentialBuckets(50e-6, 2, 16),
			Help: "Time to write and sync one group of records. A rise slows the appends to journal logs.",
		}),
		damaged: prometheus.NewCounter(prometheus.CounterOpts{
			Name: metricPrefix + "damaged_total",
			Help: "Journals that were missing or corrupt, or could not be written. A rise means a failing or wiped disk.",
		}),
	}
}

func (m *metrics) synced(d time.Duration) {
	m.fsync.Observe(d.Seconds())
	// A sample that is lost to a concurrent one does no harm.
	if old := m.recent.Load(); old != 0 {
		d = time.Duration(old + (int64(d)-old)/16)
	}
	m.recent.Store(int64(d))
}

// Stats describes a node's journals.
type Stats struct {
	Journals  int           // of its own chains and of other nodes'
	FileBytes int64         // size of their files
	Fsync     time.Duration // moving average of the time to write and sync a group

	// Of the chains that this node writes:
	PendingBytes int64         // size of the records that are not uploaded
	OldestAge    time.Duration // age of the oldest of them; 0: there is none
}

// Stats returns the current figures.
func (s *Store) Stats() Stats {
	s.mu.Lock()
	defer s.mu.Unlock()
	st := Stats{Journals: len(s.journals), Fsync: time.Duration(s.metrics.recent.Load())}
	for _, j := range s.journals {
		st.FileBytes += j.bytes.Load()
	}
	for x := range s.senders {
		x.mu.Lock()
		for _, p := range x.pending {
			if !p.since.IsZero() {
				st.PendingBytes += p.bytes
				st.OldestAge = max(st.OldestAge, time.Since(p.since))
			}
		}
		x.mu.Unlock()
	}
	return st
}

// Collectors returns the store's metrics.
func (s *Store) Collectors() []prometheus.Collector {
	gauge := func(name, help string, value func(Stats) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: metricPrefix + name, Help: help}, func() float64 { return value(s.Stats()) })
	}
	return []prometheus.Collector{
		s.metrics.fsync, s.metrics.damaged,
		gauge("file_bytes", "Size of this node's journal files.",
			func(st Stats) float64 { return float64(st.FileBytes) }),
		gauge("pending_bytes", "Bytes that this node has sent to journals and not yet uploaded. A rise means that the bucket is slow or unreachable.",
			func(st Stats) float64 { return float64(st.PendingBytes) }),
		gauge("oldest_pending_seconds", "Age of the oldest record that this node has not yet uploaded. It normally stays below the upload interval plus one upload.",
			func(st Stats) float64 { return st.OldestAge.Seconds() }),
	}
}
