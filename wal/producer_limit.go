package wal

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/indexstore"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/internal/chains"
)

// kafkaProducerBytes is about what a new Kafka producer adds to an index.
const kafkaProducerBytes = 32

// newProducerBytes returns about how much an index grows by the write's producer; 0 if the log knows
// that producer. The log's lock is held.
func (w *write) newProducerBytes() int {
	l := w.log
	switch {
	case w.kafka != nil:
		if !l.kafka.Has(w.kafka.ID) {
			return kafkaProducerBytes
		}
	case w.change != nil && len(w.change.Producers) > 0:
		p := w.change.Producers[0]
		same := func(q fragment.StreamProducer) bool { return q.Name == p.Name }
		if l.stream.state == nil || !slices.ContainsFunc(l.stream.state.Producers, same) {
			return p.EncodedMax()
		}
	case len(w.batches) > 0 && w.batches[0].Producer() != 0:
		if l.producers.Find("", w.batches[0].Producer()) == nil {
			return indexstore.ProducerBytes(&fragment.ProducerState{})
		}
	}
	return 0
}

// admitProducer refuses a new producer of so many bytes if the chain's index must be one object, and has
// no space for it. Internal logs are exempt: they have few producers, and the node cannot work without them.
func (l *log) admitProducer(c *chains.Chain, bytes int) error {
	if bytes == 0 || fsm.Internal(l.name) {
		return nil
	}
	have := c.Writer.UnsplitStateBytes()
	if have > 0 && have+bytes > chains.UnsplitStateBytesMax {
		level := &api.LevelError{Need: fsm.LevelSplitIndexes, Have: c.Level()}
		return fmt.Errorf("log %q takes no new producer, because those of its node's logs fill %d of %d bytes of an index: %w",
			l.name, have, chains.UnsplitStateBytesMax, level)
	}
	c.Writer.AddStateBytes(bytes)
	return nil
}
