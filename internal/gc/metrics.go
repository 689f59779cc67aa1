package gc

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/internal/gc/collect"
	"github.com/wpd-io/wpd/internal/gc/compact"
)

type metrics struct {
	all []prometheus.Collector

	cycles, failures              prometheus.Counter
	jobs, readBytes, writtenBytes prometheus.Counter
	deletedObjects, deletedBytes  prometheus.Counter
}

func newMetrics() *metrics {
	m := &metrics{}
	counter := func(name, help string) prometheus.Counter {
		c := prometheus.NewCounter(prometheus.CounterOpts{Name: "wpd_gc_" + name + "_total", Help: help})
		m.all = append(m.all, c)
		return c
	}
	m.cycles = counter("cycles", "Cycles of retention, compaction and collection that this node has run.")
	m.failures = counter("failures", "Cycles in which a step failed. If it keeps rising, space is not freed: wpd gc status says why.")
	m.jobs = counter("compactions", "Compactions that this node has committed.")
	m.readBytes = counter("compaction_read_bytes", "Bytes of fragments and packs that compaction has read.")
	m.writtenBytes = counter("compaction_written_bytes", "Bytes of packs and indexes that compaction has written.")
	m.deletedObjects = counter("deleted_objects", "Objects that this node has deleted as garbage.")
	m.deletedBytes = counter("deleted_bytes", "Bytes of those objects.")
	return m
}

func (m *metrics) ended(err error) {
	m.cycles.Inc()
	if err != nil {
		m.failures.Inc()
	}
}

func (m *metrics) compacted(s compact.Stats) {
	m.jobs.Add(float64(s.Jobs))
	m.readBytes.Add(float64(s.ReadBytes))
	m.writtenBytes.Add(float64(s.WrittenBytes))
}

func (m *metrics) deleted(r collect.Result) {
	m.deletedObjects.Add(float64(r.Objects))
	m.deletedBytes.Add(float64(r.Bytes))
}
