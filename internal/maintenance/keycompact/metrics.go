package keycompact

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/telemetry"
	"github.com/wpd-io/wpd/wal/api"
)

type metrics struct {
	telemetry.Metrics
	runs, failures, removed, read, written prometheus.Counter
}

// Collectors returns the metrics, for the caller to register.
func (c *Cleaner) Collectors() []prometheus.Collector { return c.metrics.All }

func (m *metrics) init(c *Cleaner) {
	m.Prefix = "wpd_clean_"
	m.runs = m.Counter("runs_total", "Times that this node has cleaned a log that is compacted by key.")
	m.failures = m.Counter("failures_total", "Times that a log could not be cleaned. wpd gc status says why.")
	m.removed = m.Counter("removed_entries_total", "Entries that cleaning has removed.")
	m.read = m.Counter("read_bytes_total", "Bytes of batches that cleaning has read.")
	m.written = m.Counter("written_bytes_total", "Bytes that cleaning has written.")
	gauge := func(name, help string, join func(float64, known) float64) {
		m.GaugeFunc(name, help, func() (value float64) {
			c.mu.Lock()
			defer c.mu.Unlock()
			for _, k := range c.logs {
				value = join(value, k)
			}
			return value
		})
	}
	gauge("uncleaned_bytes", "Uncleaned bytes of the compacted logs that this node cleans.", func(sum float64, k known) float64 {
		return sum + float64(k.dirty.bytes)
	})
	gauge("uncleaned_ratio", "The largest uncleaned share of one of those logs, from 0 to 1.", func(most float64, k known) float64 {
		return max(most, api.CleaningInfo{Bytes: k.baseBytes, UncleanedBytes: k.dirty.bytes}.UncleanedShare())
	})
	gauge("overdue_seconds", "The longest that one of those logs has been due without being cleaned.", func(most float64, k known) float64 {
		if k.dueSince.IsZero() {
			return most
		}
		return max(most, time.Since(k.dueSince).Seconds())
	})
}

func (m *metrics) add(s Stats) {
	m.runs.Add(float64(s.Logs))
	m.removed.Add(float64(s.Removed))
	m.read.Add(float64(s.ReadBytes))
	m.written.Add(float64(s.WrittenBytes))
}
