package producers

import (
	"math"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/topics"
)

// kafkaTable is a log's idempotent Kafka producers, as of its assigned tail. The zero value is empty.
// Not safe for concurrent use.
type kafkaTable struct {
	state *fragment.KafkaState // not shared, unlike its producers
}

// newKafkaTable returns the table of a log's state.
func newKafkaTable(s fragment.LogState) kafkaTable { return kafkaTable{cloneKafka(s.Kafka)} }

func cloneKafka(s *fragment.KafkaState) *fragment.KafkaState {
	if s == nil {
		return nil
	}
	return &fragment.KafkaState{Floor: s.Floor, Producers: slices.Clone(s.Producers)}
}

// State returns a copy of the table; nil if no such producer ever wrote.
func (k *kafkaTable) State() *fragment.KafkaState { return cloneKafka(k.state) }

// Has reports whether the table knows a producer.
func (k *kafkaTable) Has(id int64) bool {
	_, known := k.state.Find(id)
	return known
}

// Check applies Kafka's rules to a batch of count records. With neither an ack nor an error,
// the batch is the producer's next. An ack is that of the stored original.
// Errors: *api.FencedError, *api.SequenceError, topics.ErrUnknownProducer.
func (k *kafkaTable) Check(p topics.Producer, count int) (api.Ack, error) {
	i, known := k.state.Find(p.ID)
	switch {
	case !known && p.Sequence != 0:
		return api.Ack{}, topics.ErrUnknownProducer
	case !known:
		return api.Ack{}, nil
	}
	have := k.state.Producers[i]
	last := have.Last()
	next := int32((int64(last.Sequence) + int64(last.Count)) & math.MaxInt32)
	switch {
	case p.Epoch < have.Epoch:
		return api.Ack{}, &api.FencedError{What: "producer epoch", Have: uint64(p.Epoch), Want: uint64(have.Epoch)}
	case p.Epoch > have.Epoch && p.Sequence == 0, p.Epoch == have.Epoch && p.Sequence == next:
		return api.Ack{}, nil
	case p.Epoch == have.Epoch:
		for _, b := range have.Batches {
			if b.Sequence == p.Sequence && int(b.Count) == count {
				return api.Ack{From: b.From, To: b.From + fragment.LSN(count), Time: b.Time}, nil
			}
		}
	}
	return api.Ack{}, &api.SequenceError{Have: uint64(p.Sequence), Last: uint64((next - 1) & math.MaxInt32)}
}

// Change returns the change that storing a batch at an ack makes. It does not apply it.
func (k *kafkaTable) Change(p topics.Producer, at api.Ack) *fragment.KafkaState {
	var kept []fragment.KafkaBatch
	if i, known := k.state.Find(p.ID); known && k.state.Producers[i].Epoch == p.Epoch {
		kept = k.state.Producers[i].Batches
		kept = kept[max(0, len(kept)+1-fragment.KafkaBatchesMax):]
	}
	batches := append(make([]fragment.KafkaBatch, 0, len(kept)+1), kept...)
	batches = append(batches, fragment.KafkaBatch{Sequence: p.Sequence, Count: uint32(at.To - at.From), From: at.From, Time: at.Time})
	return &fragment.KafkaState{Producers: []*fragment.KafkaProducer{{ID: p.ID, Epoch: p.Epoch, Batches: batches}}}
}

// Apply applies the result of Change. It reports whether a producer that has not expired was
// forgotten to make room.
func (k *kafkaTable) Apply(change *fragment.KafkaState) (evicted bool) {
	p := change.Producers[0]
	if i, known := k.state.Find(p.ID); known {
		k.state.Producers[i] = p
		return false
	}
	before := k.state.Expire(p.Last().Time)
	if before == nil {
		before = &fragment.KafkaState{}
	}
	k.state = before.Merge(change)
	return len(before.Producers) == fragment.KafkaProducersMax
}
