package wal

import (
	"fmt"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/admission/memlimit"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
	"github.com/wpd-io/wpd/internal/telemetry/limits"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/chains"
	"github.com/wpd-io/wpd/wal/internal/producers"
)

// newProducerBytes returns about how much an index grows by the write's producer; 0 if the log knows
// that producer. The log's lock is held.
func (w *write) newProducerBytes() int {
	l := w.log
	if bytes, hasProducer := l.protocols.NewProducerBytes(&w.change); hasProducer {
		return bytes
	}
	hasProducer := len(w.batches) > 0 && w.batches[0].Producer() != 0
	if hasProducer && l.producers.Find("", w.batches[0].Producer()) == nil {
		return indexstore.ProducerBytes(&fragment.ProducerState{})
	}
	return 0
}

// openedBytes is newProducerBytes for the producer that a request opens.
func (l *log) openedBytes(r api.OpenRequest) int {
	if l.producers.Find(r.Name, r.ID) != nil {
		return 0
	}
	return indexstore.ProducerBytes(&fragment.ProducerState{Name: r.Name})
}

// admitProducer is log.admitProducer for the write's producer.
func (w *write) admitProducer(c *chains.Chain) error {
	bytes := w.newProducerBytes()
	wasOpened := w.change.Kafka == nil && w.change.Stream == nil // and so was admitted then
	if bytes > 0 && !wasOpened {
		if err := w.log.checkMemory(); err != nil {
			return err
		}
	}
	err := w.log.admitProducer(c, bytes)
	if err == nil || w.change.Kafka == nil {
		return err
	}
	// To a Kafka producer a *LimitError says that its batch is too large, so it would split the batch and go on.
	level := &api.LevelError{Need: fsm.LevelSplitIndexes, Have: c.Level()}
	return fmt.Errorf("log %q takes no new producer, because the producers of its node's logs fill an index: %w", w.log.name, level)
}

// admitProducer counts a new producer of so many bytes, unless checkIndexSpace refuses it.
func (l *log) admitProducer(c *chains.Chain, bytes int) error {
	if err := l.checkIndexSpace(c, bytes); err != nil || bytes == 0 {
		return err
	}
	c.Writer.AddStateBytes(bytes)
	return nil
}

// checkMemory refuses a new producer while the node's memory is full. Internal logs are exempt, as in checkIndexSpace.
func (l *log) checkMemory() error {
	if fsm.Internal(l.name) {
		return nil
	}
	return memlimit.Admit("new producer", 0)
}

// checkIndexSpace refuses a new producer of so many bytes if the chain's index must be one object, and has
// no space for it. Internal logs are exempt: they have few producers, and the node cannot work without them.
// The error is a *LimitError, because a released Writer repeats its batch for ever after a *LevelError.
func (l *log) checkIndexSpace(c *chains.Chain, bytes int) error {
	if bytes == 0 || fsm.Internal(l.name) {
		return nil
	}
	have := c.Writer.UnsplitStateBytes()
	if have == 0 || have+bytes <= chains.UnsplitStateBytesMax {
		return nil
	}
	return &api.LimitError{
		What:  "bytes of the producers of a node's logs, which are limited until wpd cluster upgrade raises the feature level to 6",
		Limit: uint64(chains.UnsplitStateBytesMax), Value: uint64(have + bytes),
	}
}

// limitGauges returns the use of the limits of producers.
func (s *Service) limitGauges() []prometheus.Collector {
	named := func(t *producers.Table) float64 { return float64(t.NamedLen()) / float64(s.cfg.NamedProducersMax) }
	return []prometheus.Collector{
		limits.Gauge("named_producers", func() float64 { return s.logs.fullestProducers(named) }),
		limits.Gauge("producer_bytes", func() float64 { return s.logs.fullestProducers((*producers.Table).Used) }),
		limits.Gauge("unsplit_index", s.fullestIndex),
	}
}

func (s *Service) fullestIndex() float64 {
	most := 0
	for _, c := range s.chains.Live() {
		most = max(most, c.Writer.UnsplitStateBytes())
	}
	return float64(most) / float64(chains.UnsplitStateBytesMax)
}
