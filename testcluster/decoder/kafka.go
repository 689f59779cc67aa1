package decoder

type (
	// Topic is what a partition knows of its topic.
	Topic struct {
		ID, Partitions uint64
		Settings       string
	}
	// Kafka is the idempotent Kafka producers of a log.
	Kafka struct {
		Floor     uint64
		Producers []KafkaProducer
	}
	// KafkaProducer is one of them.
	KafkaProducer struct {
		ID, Epoch uint64
		Batches   []KafkaBatch
	}
	// KafkaBatch is one of a producer's last batches.
	KafkaBatch struct {
		Sequence, Count, From uint64
		Time                  int64
	}
)

// kafka reads the section that adds topics to the attached logs, and producers to the states.
func (o *Object) kafka(c *cursor) {
	sparse(c, o.Attached, func(a *Attached) { a.Topic = Topic{c.uvarint(), c.uvarint(), c.text()} })
	state := func(s *State) {
		s.Kafka = &Kafka{Floor: c.uvarint()}
		s.Kafka.Producers = list(c, c.kafkaProducer)
	}
	sparse(c, o.States, state)
	var indexed []State
	if o.Index != nil {
		indexed = o.Index.States
	}
	sparse(c, indexed, state)
}

func (c *cursor) kafkaProducer() KafkaProducer {
	p := KafkaProducer{ID: uint64(c.u32()) | uint64(c.u32())<<32, Epoch: c.uvarint()}
	var b KafkaBatch
	p.Batches = list(c, func() KafkaBatch {
		b = KafkaBatch{c.uvarint(), c.uvarint(), b.From + c.uvarint(), b.Time + c.zigzag()}
		return b
	})
	must(len(p.Batches) >= 1 && len(p.Batches) <= 5, "%d batches of a Kafka producer", len(p.Batches))
	return p
}
