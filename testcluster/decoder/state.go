package decoder

type (
	// State is how far a log, and its producers, were.
	State struct {
		Log, Attachment, End uint64
		Time                 int64
		Dropped              uint64
		Producers            []Producer
		Stream               *Stream
		Kafka                *Kafka
		Txns                 *Txns
		Steps                []Step
		Deleted              []uint64
	}
	// Producer is how far one producer was.
	Producer struct {
		ID                  uint64
		Name                string
		Epoch, Last, Lowest uint64
		Time                int64
		Stored              []Stored
		Deep                bool
	}
	// Stored is a batch that its producer may send again.
	Stored struct {
		First, Count, From uint64
		Time               int64
		Sum                uint32
	}
	// Index says which slices the objects [From, To) of a chain hold.
	Index struct {
		From, To uint64
		Logs     []IndexLog
		States   []State
		// Compacted says that it is a compacted index. Its rows then point into Objects.
		Compacted bool
		Objects   []Listed
		Dropped   []Dropped
	}
	// IndexLog is one stay of a log on a chain.
	IndexLog struct {
		Log, Attachment uint64
		Rows            []Row
	}
	// Row is one slice, or what was lost with one.
	Row struct {
		N                            uint64
		Lost                         bool
		First, Count, Offset, Length uint64
		TimeMin, TimeMax             int64
		Job                          Job // not zero: N is a pack of this job
		RecordTime                   Bound
		Origin                       Origin
	}
)

func (c *cursor) state() State {
	s := State{Log: c.uvarint(), Attachment: c.uvarint(), End: c.uvarint(), Time: c.zigzag(), Dropped: c.uvarint()}
	s.Producers = list(c, c.producer)
	return s
}

func (c *cursor) producer() Producer {
	p := Producer{ID: c.uvarint(), Name: c.text(), Epoch: c.uvarint(), Last: c.uvarint(), Lowest: c.uvarint(), Time: c.zigzag()}
	p.Stored = c.stored(64)
	return p
}

func (c *cursor) stored(most int) []Stored {
	var b Stored
	all := list(c, func() Stored {
		b.First += b.Count + c.uvarint()
		b.From += b.Count
		b.Count = c.uvarint()
		b.From += uint64(c.zigzag())
		b.Time += c.zigzag()
		b.Sum = c.u32()
		return b
	})
	must(len(all) <= most, "%d remembered batches", len(all))
	return all
}

// deepPipelines reads the section of deep pipelines.
func (o *Object) deepPipelines(c *cursor) {
	states := [2][]State{o.States}
	if o.Index != nil {
		states[1] = o.Index.States
	}
	for _, of := range states {
		sparse(c, of, func(s *State) {
			sparse(c, s.Producers, func(p *Producer) {
				earlier := c.stored(192)
				must(len(earlier) == 0 || len(p.Stored) == 64, "earlier batches before a list of %d", len(p.Stored))
				p.Stored = append(earlier, p.Stored...)
				p.Deep = true
			})
		})
	}
}

func (c *cursor) index() *Index {
	x := &Index{From: c.uvarint()}
	x.To = x.From + c.uvarint()
	x.Logs = c.indexLogs(func(r *Row, step uint64) { r.N += step }, x)
	x.States = list(c, c.state)
	return x
}

// indexLogs reads the logs of an index. locate sets a row's object from its first field.
func (c *cursor) indexLogs(locate func(r *Row, field uint64), x *Index) []IndexLog {
	return list(c, func() IndexLog {
		l := IndexLog{Log: c.uvarint(), Attachment: c.uvarint()}
		r := Row{N: x.From}
		l.Rows = list(c, func() Row {
			n := c.uvarint()
			r.Lost = n&1 == 1
			locate(&r, n>>1)
			r.First += r.Count + c.uvarint()
			r.Count, r.Offset, r.Length = c.uvarint(), c.uvarint(), c.uvarint()
			r.TimeMin = r.TimeMax + c.zigzag()
			r.TimeMax = r.TimeMin + c.zigzag()
			must(r.Job != Job{} || r.N >= x.From && r.N < x.To, "a row of object %d", r.N)
			return r
		})
		return l
	})
}

// row is the row of a slice in object n.
func (s *Slice) row(job Job, n uint64) Row {
	return Row{Job: job, N: n, First: s.First, Count: s.Count, Offset: s.Offset, Length: s.Length, TimeMin: s.TimeMin, TimeMax: s.TimeMax, RecordTime: s.RecordTime}
}
