package journal

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/telemetry"
)

type metrics struct {
	set     *telemetry.Metrics
	fsync   prometheus.Histogram
	damaged prometheus.Counter
	recent  atomic.Int64 // moving average of fsync, in nanoseconds
}

func newMetrics() *metrics {
	s := &telemetry.Metrics{Prefix: "wpd_journal_"}
	return &metrics{
		set:     s,
		fsync:   s.Histogram("fsync_seconds", "Time to write and sync one group of records. A rise slows the appends to journal logs.", prometheus.ExponentialBuckets(50e-6, 2, 16)),
		damaged: s.Counter("damaged_total", "Journals that were missing or corrupt, or could not be written. A rise means a failing or wiped disk."),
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
	set := *s.metrics.set
	set.All = slices.Clip(set.All)
	set.GaugeFunc("file_bytes", "Size of this node's journal files.", func() float64 { return float64(s.Stats().FileBytes) })
	set.GaugeFunc("pending_bytes", "Bytes that this node has sent to journals and not yet uploaded. A rise means that the bucket is slow or unreachable.", func() float64 { return float64(s.Stats().PendingBytes) })
	set.GaugeFunc("oldest_pending_seconds", "Age of the oldest record that this node has not yet uploaded. It normally stays below the upload interval plus one upload.", func() float64 { return s.Stats().OldestAge.Seconds() })
	return set.All
}
