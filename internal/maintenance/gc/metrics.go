package gc

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/internal/telemetry"
)

type metrics struct {
	telemetry.Metrics
	cycles, failures              prometheus.Counter
	jobs, readBytes, writtenBytes prometheus.Counter
	deletedObjects, deletedBytes  prometheus.Counter
	merges, purgedEarly           prometheus.Counter
}

func newMetrics() *metrics {
	m := &metrics{Metrics: telemetry.Metrics{Prefix: "wpd_gc_"}}
	m.cycles = m.Counter("cycles_total", "Cycles of retention, compaction and collection that this node has run.")
	m.failures = m.Counter("failures_total", "Cycles in which a step failed. If it keeps rising, space is not freed: wpd gc status says why.")
	m.jobs = m.Counter("compactions_total", "Compactions that this node has committed.")
	m.merges = m.Counter("pack_merges_total", "Those compactions that have merged packs of small slices, so that a reader needs fewer requests.")
	m.readBytes = m.Counter("compaction_read_bytes_total", "Bytes of fragments and packs that compaction has read.")
	m.writtenBytes = m.Counter("compaction_written_bytes_total", "Bytes of packs and indexes that compaction has written.")
	m.deletedObjects = m.Counter("deleted_objects_total", "Objects that this node has deleted as garbage.")
	m.deletedBytes = m.Counter("deleted_bytes_total", "Bytes of those objects.")
	m.purgedEarly = m.Counter("trash_purged_early_total", "Items that this node has removed from the trash before their time, because the bucket's disk was full or nearly so. They can no longer be restored.")
	return m
}

func (m *metrics) ended(err error) {
	m.cycles.Inc()
	if err != nil {
		m.failures.Inc()
	}
}

func (m *metrics) compacted(s compaction.Stats) {
	m.jobs.Add(float64(s.Jobs))
	m.merges.Add(float64(s.Merges))
	m.readBytes.Add(float64(s.ReadBytes))
	m.writtenBytes.Add(float64(s.WrittenBytes))
}

func (m *metrics) deleted(r collect.Result) {
	m.deletedObjects.Add(float64(r.Objects))
	m.deletedBytes.Add(float64(r.Bytes))
}
