package decoder

type (
	// Origin is the fragments of the first and the last of some entries. Zero: there is none.
	Origin struct{ First, Last uint64 }
	// OriginStep says that Count LSNs are followed by an entry from a fragment so much Later.
	OriginStep struct{ Count, Later uint64 }
	// Dropped is the LSNs [From, To) that a compaction has left out.
	Dropped struct {
		Log, Attachment, From, To uint64
		Origin                    Origin
	}
)

// origins reads the section that adds steps to the slices of a pack, or origins to a compacted index.
func (o *Object) origins(c *cursor) {
	if o.Kind == Pack {
		sparse(c, o.Slices, func(s *Slice) { s.Steps = steps(&cursor{c.bytes()}) })
		return
	}
	x := o.Index
	must(x != nil && x.Compacted, "origins outside a pack or a compacted index")
	for _, l := range x.Logs {
		for i, r := range l.Rows {
			if r.Job != (Job{}) {
				l.Rows[i].Origin = c.origin(x)
			}
		}
	}
	var before Dropped
	x.Dropped = list(c, func() Dropped {
		d := Dropped{Log: before.Log + c.uvarint(), Attachment: c.uvarint(), From: c.uvarint()}
		if d.Log == before.Log && d.Attachment == before.Attachment {
			d.From += before.To
		}
		d.To = d.From + c.uvarint()
		d.Origin = c.origin(x)
		must(d.To > d.From && d.Origin != Origin{}, "the dropped entries %+v", d)
		before = d
		return d
	})
}

func (c *cursor) origin(x *Index) (o Origin) {
	n := c.uvarint()
	if n == 0 {
		return o
	}
	o.First = x.From + n/2 - 1
	o.Last = o.First
	if n%2 == 1 {
		o.Last += c.uvarint()
	}
	must(o.First >= x.From && o.Last < x.To, "the origin %+v", o)
	return o
}

func steps(c *cursor) (all []OriginStep) {
	for len(all) == 0 || len(c.b) > 0 {
		n := c.uvarint()
		s := OriginStep{Count: 1, Later: n / 2}
		if n%2 == 1 {
			s.Count = c.uvarint()
		}
		must(s.Count > 0 && s.Later > 0, "the step %+v", s)
		all = append(all, s)
	}
	return all
}

// checkSteps holds a slice's steps against the origin of its row. A recovery writes rows without one.
func (s Slice) checkSteps(of Origin) {
	if len(s.Steps) == 0 || of == (Origin{}) {
		return
	}
	var sum OriginStep
	for _, step := range s.Steps {
		sum.Count += step.Count
		sum.Later += step.Later
	}
	must(sum.Count < s.Count && sum.Later == of.Last-of.First, "the steps of log %d do not fit the origin %+v", s.Log, of)
}
