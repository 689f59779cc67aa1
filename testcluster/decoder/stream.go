package decoder

type (
	// Stream is what appends over HTTP left in a log's state.
	Stream struct {
		Version, Closed uint64
		Seq             string
		Used            int64
		Floor           uint64
		Producers       []StreamProducer
	}
	// StreamProducer is the last request of a producer over HTTP.
	StreamProducer struct {
		Name                     string
		Epoch, Sequence, Version uint64
	}
)

// streams reads the section that adds to the attached logs and the states.
func (o *Object) streams(c *cursor, floors bool) {
	sparse(c, o.Attached, func(a *Attached) { a.Attributes = c.text() })
	stream := func(s *State) {
		var floor uint64
		if floors {
			floor = c.uvarint()
		}
		s.Stream = &Stream{Floor: floor, Version: c.uvarint(), Closed: c.uvarint(), Seq: c.text(), Used: c.zigzag()}
		s.Stream.Producers = list(c, func() StreamProducer { return StreamProducer{c.text(), c.uvarint(), c.uvarint(), c.uvarint()} })
	}
	sparse(c, o.States, stream)
	var indexed []State
	if o.Index != nil {
		indexed = o.Index.States
	}
	sparse(c, indexed, stream)
}

func sparse[T any](c *cursor, items []T, read func(*T)) {
	next := uint64(0)
	for range c.uvarint() {
		i := c.uvarint()
		must(i >= next && i < uint64(len(items)), "position %d of %d", i, len(items))
		read(&items[i])
		next = i + 1
	}
}
