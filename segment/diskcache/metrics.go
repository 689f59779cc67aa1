package diskcache

import "github.com/prometheus/client_golang/prometheus"

const metricPrefix = "wpd_diskcache_"

type metrics struct {
	hits, misses, readErrors, writes, writeErrors, dropped prometheus.Counter
}

func newMetrics() metrics {
	counter := func(name, help string) prometheus.Counter {
		return prometheus.NewCounter(prometheus.CounterOpts{Name: metricPrefix + name, Help: help})
	}
	return metrics{
		hits:        counter("hits_total", "Reads that the disk cache served."),
		misses:      counter("misses_total", "Reads that went on to the bucket. A steady rise means cold reads, or a disk cache that is too small."),
		readErrors:  counter("read_errors_total", "Files that were damaged, missing or unreadable. A rise means a failing disk, or a recent crash of the machine."),
		writes:      counter("writes_total", "Files written to the disk cache."),
		writeErrors: counter("write_errors_total", "Writes and evictions that failed. A rise means that the disk is full, read-only or failing."),
		dropped:     counter("dropped_total", "Entries that were not written. A rise means that the disk is slower than the bucket, or that entries are larger than the cache."),
	}
}

// Collectors returns the cache's metrics.
func (c *Cache) Collectors() []prometheus.Collector {
	m := c.metrics
	return []prometheus.Collector{
		m.hits, m.misses, m.readErrors, m.writes, m.writeErrors, m.dropped,
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: metricPrefix + "bytes", Help: "Size of the files in the disk cache, each rounded up to 4 KiB."}, func() float64 {
			bytes, _ := c.size()
			return float64(bytes)
		}),
	}
}
