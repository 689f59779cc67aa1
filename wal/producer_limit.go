package wal

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/internal/telemetry/limits"
	"github.com/wpd-io/wpd/wal/producers"
)

// admitProducer refuses a Kafka or HTTP producer that the log does not know, while the node's memory is full. Other
// producers are admitted when they are opened. The log's lock is held.
func (w *write) admitProducer() error {
	if !w.log.protocols.AddsProducer(&w.change) {
		return nil
	}
	return w.log.checkMemory()
}

// checkMemory refuses a new producer while the node's memory is full. Internal logs are exempt: they have few
// producers, and the node cannot work without them.
func (l *log) checkMemory() error {
	if fsm.Internal(l.name) {
		return nil
	}
	return memlimit.Admit("new producer", 0)
}

// limitGauges returns the use of the limits of producers.
func (s *Service) limitGauges() []prometheus.Collector {
	named := func(t *producers.Table) float64 { return float64(t.NamedLen()) / float64(s.cfg.NamedProducersMax) }
	return []prometheus.Collector{
		limits.Gauge("named_producers", func() float64 { return s.logs.fullestProducers(named) }),
		limits.Gauge("producer_bytes", func() float64 { return s.logs.fullestProducers((*producers.Table).Used) }),
	}
}
