package producers

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/streams"
	"github.com/wpd-io/wpd/wal/topics"
)

// ProtocolState is what a log's writer keeps for HTTP streams, idempotent Kafka producers and transactions. It is as of
// the log's assigned tail, so it may not be durable yet. The zero value is that of a new log. Not safe for concurrent use.
//
// All three pass the same steps, under the log's lock:
//
//  1. Load takes the state from the chains that held the log before.
//  2. Store puts all of it into the record that attaches the log. The chain keeps it in its cuts from then on.
//  3. A write is checked against the state, and notes what it would alter in a ProtocolChange.
//  4. Record puts that change beside the write's batches, so that both are stored or neither is.
//  5. Apply alters the state, once the chain has taken the record.
//
// Only Load, Merge and Apply alter the state. A write can therefore be checked and recorded again after a chain has refused it.
type ProtocolState struct {
	stream *fragment.StreamState // nil: there is none
	kafka  kafkaTable
	txns   *fragment.TxnState // nil: there never was a transaction
}

// ProtocolChange is what one write alters. A nil field leaves its part as it is.
type ProtocolChange struct {
	Stream *fragment.StreamState // is merged into the stream's state
	Kafka  *topics.Producer      // has sent the write's batches
	Txns   *fragment.TxnState    // the transactions after the write
}

// Closes reports whether the change closes the stream.
func (c *ProtocolChange) Closes() bool { return c.Stream != nil && c.Stream.Closed != 0 }

// Load replaces the state with a stored one.
func (s *ProtocolState) Load(stored fragment.LogState) {
	s.stream = stored.Stream
	s.kafka = newKafkaTable(stored)
	s.txns = stored.Txns
}

// Store puts the whole state into a record.
func (s *ProtocolState) Store(record *fragment.LogState) {
	record.Stream = s.stream
	record.Kafka = s.kafka.State()
	record.Txns = s.txns
}

// Merge adds the stream and the Kafka producers of a record, which the chain has taken.
func (s *ProtocolState) Merge(record fragment.LogState) {
	s.stream = s.stream.Merge(record.Stream)
	s.kafka = newKafkaTable(fragment.LogState{Kafka: s.kafka.State().Merge(record.Kafka)})
}

// CheckPost applies the rules of package streams to a post at the log's tail, and returns ProtocolChange.Stream for it.
func (s *ProtocolState) CheckPost(p *streams.Post, tail fragment.LSN) (streams.Result, *fragment.StreamState) {
	return streams.Decide(s.stream, tail, p)
}

// CheckKafka applies Kafka's rules to a batch of count records. See kafkaTable.Check.
func (s *ProtocolState) CheckKafka(p topics.Producer, count int) (api.Ack, error) {
	return s.kafka.Check(p, count)
}

// AddsProducer reports whether a change names a producer that the log does not know.
func (s *ProtocolState) AddsProducer(c *ProtocolChange) bool {
	switch {
	case c.Kafka != nil:
		return !s.kafka.Has(c.Kafka.ID)
	case c.Stream != nil && len(c.Stream.Producers) > 0:
		same := func(p fragment.StreamProducer) bool { return p.Name == c.Stream.Producers[0].Name }
		return s.stream == nil || !slices.ContainsFunc(s.stream.Producers, same)
	}
	return false
}

// Record puts a change into the record that is stored with the write's batches. at is where those lie.
func (s *ProtocolState) Record(c *ProtocolChange, at api.Ack, record *fragment.LogState) {
	record.Stream = c.Stream
	record.Txns = c.Txns
	if c.Kafka != nil {
		record.Kafka = s.kafka.Change(*c.Kafka, at)
	}
}

// ProtocolEffects is what the caller of Apply must pass on.
type ProtocolEffects struct {
	Closed  bool // the stream has changed, and is closed
	Evicted bool // a Kafka producer that has not expired was forgotten
}

// Apply alters the state by a record of a change, which the chain has taken.
func (s *ProtocolState) Apply(record *fragment.LogState) (e ProtocolEffects) {
	s.txns = s.txns.Merge(record.Txns)
	if record.Stream != nil {
		s.stream = s.stream.Merge(record.Stream)
		e.Closed = s.Closed()
	}
	if record.Kafka != nil {
		e.Evicted = s.kafka.Apply(record.Kafka)
	}
	return e
}

// Closed reports whether the log was closed.
func (s *ProtocolState) Closed() bool { return s.stream != nil && s.stream.Closed != 0 }

// Renewed returns the last stored renewal of the stream's time to live; 0 if there is none.
func (s *ProtocolState) Renewed() fragment.Micros {
	if s.stream == nil {
		return 0
	}
	return s.stream.Used
}

// Txns returns the log's transactions, which may be nil. The caller must not change them.
func (s *ProtocolState) Txns() *fragment.TxnState { return s.txns }

// Kafka returns a copy of the table of Kafka producers; nil if none ever wrote.
func (s *ProtocolState) Kafka() *fragment.KafkaState { return s.kafka.State() }
