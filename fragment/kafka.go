package fragment

import (
	"cmp"
	"math"
	"slices"
)

const (
	// KafkaProducersMax is how many producers a KafkaState remembers: those that wrote last.
	KafkaProducersMax = 4096
	// KafkaBatchesMax is how many batches a Kafka producer may have in flight.
	KafkaBatchesMax = 5

	// A producer that is idle this long has its answers, and keeps only its last batch.
	kafkaIdle Micros = 15 * 60e6
	// A producer that is idle this long is forgotten.
	kafkaExpiry Micros = 24 * 3600e6

	topicSettingsBytesMax = 1 << 10
	topicMin              = 4
	kafkaStateMin         = 3
	kafkaProducerMin      = 14
	kafkaBatchMin         = 4
)

// Topic is what each partition knows of its topic. It is zero for a log that was neither
// created nor changed as a topic.
type Topic struct {
	ID         LogID // that of partition 0
	Partitions uint32
	Settings   string // the Kafka settings that a log has no field for
}

// KafkaState is the idempotent Kafka producers of a log. Neither it nor its producers are changed
// once they are shared. A change is a KafkaState with only what is new; Merge applies it.
type KafkaState struct {
	// Floor says that producers whose last batch begins below it are forgotten. It keeps an older
	// state, on a chain that the log returns to, from bringing them back.
	Floor     LSN
	Producers []*KafkaProducer // by ID
}

// KafkaProducer is where an idempotent Kafka producer stands in a log.
type KafkaProducer struct {
	ID      int64
	Epoch   int16
	Batches []KafkaBatch // its last ones in this epoch, oldest first; at least one
}

// KafkaBatch is a stored Kafka record batch, which may span several batches of the log.
type KafkaBatch struct {
	Sequence int32 // of its first record
	Count    uint32
	From     LSN
	Time     Micros
}

// Last returns the producer's newest batch. Its LSN orders the states of one producer.
func (p *KafkaProducer) Last() KafkaBatch { return p.Batches[len(p.Batches)-1] }

// Find returns where a producer is in s.Producers, or would be. s may be nil.
func (s *KafkaState) Find(id int64) (int, bool) {
	if s == nil {
		return 0, false
	}
	return slices.BinarySearchFunc(s.Producers, id, compareKafkaProducer)
}

func compareKafkaProducer(p *KafkaProducer, id int64) int { return cmp.Compare(p.ID, id) }

// Merge returns the state that has the changes of both. Either may be nil. Order and
// repetition do not matter, so all who read a chain arrive at the same bytes.
func (s *KafkaState) Merge(t *KafkaState) *KafkaState {
	if s == nil || t == nil {
		return cmp.Or(s, t)
	}
	all := make([]*KafkaProducer, 0, len(s.Producers)+len(t.Producers))
	rest := s.Producers
	for _, p := range t.Producers {
		i, found := slices.BinarySearchFunc(rest, p.ID, compareKafkaProducer)
		all, rest = append(all, rest[:i]...), rest[i:]
		if found {
			// Of two with the same last batch, the shorter one has been through Expire.
			if q := rest[0]; cmp.Or(cmp.Compare(q.Last().From, p.Last().From), len(p.Batches)-len(q.Batches)) > 0 {
				p = q
			}
			rest = rest[1:]
		}
		all = append(all, p)
	}
	merged := &KafkaState{Producers: append(all, rest...)}
	if floor := max(s.Floor, t.Floor); floor > 0 {
		merged = merged.above(floor)
	}
	return merged.Newest(KafkaProducersMax)
}

func (s *KafkaState) above(floor LSN) *KafkaState {
	forgotten := func(p *KafkaProducer) bool { return p.Last().From < floor }
	kept := s.Producers
	if slices.ContainsFunc(kept, forgotten) {
		kept = slices.DeleteFunc(slices.Clone(kept), forgotten)
	}
	return &KafkaState{Floor: floor, Producers: kept}
}

// Newest returns the state with at most the n producers that wrote last. s may be nil.
func (s *KafkaState) Newest(n int) *KafkaState {
	if s == nil || len(s.Producers) <= n {
		return s
	}
	last := make([]LSN, len(s.Producers))
	for i, p := range s.Producers {
		last[i] = p.Last().From
	}
	if len(last) == n+1 { // the usual case needs no sort
		return s.above(slices.Min(last) + 1)
	}
	slices.Sort(last)
	return s.above(last[len(last)-n-1] + 1)
}

// Expire returns the state without what idle producers no longer need at a time. s may be nil.
func (s *KafkaState) Expire(now Micros) *KafkaState {
	due := func(p *KafkaProducer) bool {
		idle := now - p.Last().Time
		return idle > kafkaExpiry || idle > kafkaIdle && len(p.Batches) > 1
	}
	if s == nil || !slices.ContainsFunc(s.Producers, due) {
		return s
	}
	floor, all := s.Floor, slices.Clone(s.Producers)
	for i, p := range all {
		switch last := p.Last(); {
		case now-last.Time > kafkaExpiry:
			floor = max(floor, last.From+1) // times never decrease in a log, so no newer producer goes
		case due(p):
			all[i] = &KafkaProducer{ID: p.ID, Epoch: p.Epoch, Batches: []KafkaBatch{last}}
		}
	}
	return (&KafkaState{Producers: all}).above(floor)
}

// EncodedMax is the most bytes that the state takes in a directory. s may be nil.
func (s *KafkaState) EncodedMax() int {
	if s == nil {
		return 0
	}
	n := 24
	for _, p := range s.Producers {
		n += 12 + 30*len(p.Batches)
	}
	return n
}

// The Kafka section adds to the sections before it, as the streams section does.

func hasTopic(a Attached) bool { return a.Topic != nil }
func hasKafka(s LogState) bool { return s.Kafka != nil }

// hasKafka reports whether the directory has topics or Kafka producers.
func (d *Directory) hasKafka() bool {
	return slices.ContainsFunc(d.Attached, hasTopic) || slices.ContainsFunc(d.States, hasKafka) || slices.ContainsFunc(d.indexStates(), hasKafka)
}

func (d *Directory) appendKafka(dst []byte) []byte {
	dst = appendSparse(dst, d.Attached, hasTopic, func(dst []byte, a Attached) []byte {
		dst = appendUvarint(appendUvarint(dst, uint64(a.Topic.ID)), uint64(a.Topic.Partitions))
		return appendBytes(dst, a.Topic.Settings)
	})
	dst = appendSparse(dst, d.States, hasKafka, appendKafkaState)
	return appendSparse(dst, d.indexStates(), hasKafka, appendKafkaState)
}

func appendKafkaState(dst []byte, of LogState) []byte {
	dst = appendUvarint(appendUvarint(dst, uint64(of.Kafka.Floor)), uint64(len(of.Kafka.Producers)))
	for _, p := range of.Kafka.Producers {
		dst = le.AppendUint32(le.AppendUint32(dst, uint32(p.ID)), uint32(p.ID>>32))
		dst = appendUvarint(appendUvarint(dst, uint64(p.Epoch)), uint64(len(p.Batches)))
		var prev KafkaBatch
		for _, b := range p.Batches {
			dst = appendUvarint(appendUvarint(dst, uint64(b.Sequence)), uint64(b.Count))
			dst = appendMicros(appendUvarint(dst, uint64(b.From-prev.From)), b.Time-prev.Time)
			prev = b
		}
	}
	return dst
}

func (d *Directory) decodeKafka(c *cursor) {
	decodeSparse(c, d.Attached, topicMin, func(a *Attached) {
		a.Topic = &Topic{ID: LogID(c.uvarint()), Partitions: uint32(c.bounded(math.MaxInt32)), Settings: c.string(topicSettingsBytesMax)}
		if a.Topic.ID == 0 || a.Topic.Partitions == 0 {
			c.fail("kafka: the topic of log %d has no id or no partitions", a.Log)
		}
	})
	decodeSparse(c, d.States, kafkaStateMin, c.kafka)
	decodeSparse(c, d.indexStates(), kafkaStateMin, c.kafka)
	if !d.hasKafka() {
		c.fail("an empty section")
	}
}

func (c *cursor) kafka(of *LogState) {
	s := &KafkaState{Floor: LSN(c.uvarint())}
	n := c.count(kafkaProducerMin)
	if n > KafkaProducersMax {
		c.fail("kafka: %d producers of log %d, at most %d", n, of.Log, KafkaProducersMax)
		return
	}
	s.Producers = sliceFor[*KafkaProducer](n)
	for i := range n {
		p := &KafkaProducer{ID: int64(c.uint32()) | int64(c.uint32())<<32, Epoch: int16(c.bounded(math.MaxInt16))}
		batches := c.count(kafkaBatchMin)
		if batches == 0 || batches > KafkaBatchesMax || p.ID < 0 || i > 0 && p.ID <= s.Producers[i-1].ID {
			c.fail("kafka: producer %d of log %d is out of order, or has %d batches", p.ID, of.Log, batches)
			return
		}
		p.Batches = make([]KafkaBatch, batches)
		var prev KafkaBatch
		for j := range p.Batches {
			prev = KafkaBatch{
				Sequence: int32(c.bounded(math.MaxInt32)), Count: uint32(c.bounded(ObjectBytesMax)),
				From: prev.From + LSN(c.uvarint()), Time: prev.Time + c.micros(),
			}
			p.Batches[j] = prev
		}
		s.Producers = append(s.Producers, p)
	}
	of.Kafka = s
}
