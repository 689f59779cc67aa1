package fragment

import (
	"iter"
	"slices"
)

// A position in a chain is the number of a fragment. Compaction deletes fragments, so it keeps their numbers in three
// places: the row of a pack has an Origin, the pack's directory has the Steps inside that row, and the index has a few
// spans of the entries that were dropped.

// Origin is the fragments that the first and the last of some entries were written in. Where only bounds are known, it
// has those. The zero value says nothing.
type Origin struct{ First, Last uint64 }

// Span is the LSNs [From, To) of a log on a chain, and their origin.
type Span struct {
	From, To LSN
	Origin   Origin
}

func (s Span) join(t Span) Span {
	origin := Origin{First: min(s.Origin.First, t.Origin.First), Last: max(s.Origin.Last, t.Origin.Last)}
	return Span{From: min(s.From, t.From), To: max(s.To, t.To), Origin: origin}
}

// Span returns the span of a row. cut is the origin of the row's index, which stands in if the row has none.
func (r Row) Span(cut Origin) Span {
	s := Span{From: r.First, To: r.End(), Origin: r.Origin}
	switch {
	case r.Job.IsZero():
		s.Origin = Origin{First: r.N, Last: r.N}
	case r.Origin == Origin{}:
		s.Origin = cut
	}
	return s
}

// Origin returns the bounds of the origins of all entries in the index.
func (x *Index) Origin() Origin { return Origin{First: x.From, Last: x.To - 1} }

// Steps divides a slice of a pack by fragments. It stays encoded, because a slice can have tens of thousands of steps,
// and few reads need them. It is empty if the slice is from one fragment, or if only bounds of its origin are known.
type Steps string

// appendStep encodes that count LSNs are followed by an entry from a fragment so much later.
func appendStep(dst []byte, count LSN, later uint64) []byte {
	if count == 1 {
		return appendUvarint(dst, later<<1)
	}
	return appendUvarint(appendUvarint(dst, later<<1|1), uint64(count))
}

func (c *cursor) step() (count LSN, later uint64) {
	n := c.uvarint()
	if n&1 == 0 {
		return 1, n >> 1
	}
	return LSN(c.uvarint()), n >> 1
}

// Divide yields a span for each fragment in the span of a row. It yields whole itself if the steps do not divide it.
func (s Steps) Divide(whole Span) iter.Seq[Span] {
	return func(yield func(Span) bool) {
		c := newCursor([]byte(s), 0)
		if !stepsFit(*c, whole) {
			yield(whole)
			return
		}
		rest := whole
		for len(c.b) > 0 {
			count, later := c.step()
			if !yield(Span{From: rest.From, To: rest.From + count, Origin: Origin{First: rest.Origin.First, Last: rest.Origin.First}}) {
				return
			}
			rest.From += count
			rest.Origin.First += later
		}
		yield(rest)
	}
}

func stepsFit(c cursor, rest Span) bool {
	for len(c.b) > 0 {
		count, later := c.step()
		if c.err != nil || count >= rest.To-rest.From || later > rest.Origin.Last-rest.Origin.First {
			return false
		}
		rest.From += count
		rest.Origin.First += later
	}
	return rest.Origin.First == rest.Origin.Last
}

// PackSteps has the steps of a pack's slices, by their offsets.
type PackSteps map[uint32]Steps

// Steps returns those of a pack's directory.
func (d *Directory) Steps() PackSteps {
	all := make(PackSteps)
	for _, s := range d.Slices {
		if hasSteps(s) {
			all[s.Offset] = s.Steps
		}
	}
	return all
}

// Dropped is entries that a compacted index has no rows of, because they were trimmed, cleaned or deleted.
type Dropped struct {
	Log        LogID
	Attachment Attachment
	Span
}

// DroppedSpansMax is how many spans an index keeps for an attachment. A reader that is only a few fragments behind
// then learns exactly what it has missed, and any other learns that it has missed something.
const DroppedSpansMax = 4

// AddSpan adds a span to those of an attachment, which are in order. It joins the oldest if there are too many.
func AddSpan(spans []Span, s Span) []Span {
	i := len(spans)
	for i > 0 && spans[i-1].From > s.From {
		i--
	}
	spans = slices.Insert(spans, i, s)
	for i := len(spans) - 1; i > 0; i-- {
		for i < len(spans) && (spans[i].From < spans[i-1].To || spans[i].Origin == spans[i-1].Origin) {
			spans[i-1] = spans[i-1].join(spans[i])
			spans = slices.Delete(spans, i, i+1)
		}
	}
	if len(spans) > DroppedSpansMax {
		spans[0] = spans[0].join(spans[1])
		spans = slices.Delete(spans, 1, 2)
	}
	return spans
}

// The section of origins adds to the sections before it, as the streams section does.

const (
	stepsMin   = 3
	droppedMin = 5
)

func hasSteps(s Slice) bool { return s.Steps != "" }

// holds reports whether an origin can be one in this index. A recovery may give rows to an index of another range, and
// they then lose their origins.
func (x *Index) holds(o Origin) bool {
	return o.First > 0 && x.From <= o.First && o.First <= o.Last && o.Last < x.To
}

func (x *Index) hasOrigins() bool {
	if x == nil || !x.Compacted {
		return false
	}
	for r := range x.packRows() {
		if x.holds(r.Origin) {
			return true
		}
	}
	return len(x.Dropped) > 0
}

func (x *Index) packRows() iter.Seq[*Row] {
	return func(yield func(*Row) bool) {
		for _, l := range x.Logs {
			for i := range l.Rows {
				if r := &l.Rows[i]; !r.Job.IsZero() && !r.Lost && !yield(r) {
					return
				}
			}
		}
	}
}

func (d *Directory) hasOrigins() bool {
	return slices.ContainsFunc(d.Slices, hasSteps) || d.Index.hasOrigins()
}

func (d *Directory) appendOrigins(dst []byte) []byte {
	x := d.Index
	if x == nil {
		return appendSparse(dst, d.Slices, hasSteps, func(dst []byte, s Slice) []byte { return appendBytes(dst, string(s.Steps)) })
	}
	for r := range x.packRows() {
		dst = x.appendOrigin(dst, r.Origin)
	}
	dst = appendUvarint(dst, uint64(len(x.Dropped)))
	var prev Dropped
	for _, s := range x.Dropped {
		dst = appendUvarint(dst, uint64(s.Log-prev.Log))
		dst = appendUvarint(dst, uint64(s.Attachment))
		dst = appendUvarint(dst, uint64(s.From-prev.endBefore(s)))
		dst = appendUvarint(dst, uint64(s.To-s.From))
		dst = x.appendOrigin(dst, s.Origin)
		prev = s
	}
	return dst
}

// endBefore returns the LSN that the first of the next span is counted from.
func (d Dropped) endBefore(next Dropped) LSN {
	if d.Log == next.Log && d.Attachment == next.Attachment {
		return d.To
	}
	return 0
}

func (x *Index) appendOrigin(dst []byte, o Origin) []byte {
	first := o.First - x.From + 1
	switch {
	case !x.holds(o):
		return append(dst, 0)
	case o.First == o.Last:
		return appendUvarint(dst, first<<1)
	}
	return appendUvarint(appendUvarint(dst, first<<1|1), o.Last-o.First)
}

func (c *cursor) origin(x *Index) Origin {
	n := c.uvarint()
	if n == 0 {
		return Origin{}
	}
	first := x.From + n>>1 - 1
	o := Origin{First: first, Last: first}
	several := n&1 != 0
	if several {
		o.Last += c.uvarint()
	}
	if !x.holds(o) || several && o.First == o.Last {
		c.fail("origins: the fragments %d to %d in an index of objects [%d, %d)", o.First, o.Last, x.From, x.To)
	}
	return o
}

func (d *Directory) decodeOrigins(c *cursor) {
	switch x := d.Index; {
	case x == nil:
		decodeSparse(c, d.Slices, stepsMin, func(s *Slice) { s.Steps = c.steps() })
	case x.Compacted:
		for r := range x.packRows() {
			r.Origin = c.origin(x)
		}
		x.Dropped = c.dropped(x)
	}
	if !d.hasOrigins() {
		c.fail("an empty section")
	}
}

func (c *cursor) steps() Steps {
	b := c.bytes(ObjectBytesMax)
	for steps := newCursor(b, 0); c.err == nil; {
		if count, later := steps.step(); steps.err != nil || count == 0 || later == 0 {
			c.fail("origins: a step is empty or cut off")
		}
		if len(steps.b) == 0 {
			break
		}
	}
	return Steps(b)
}

func (c *cursor) dropped(x *Index) []Dropped {
	n := c.count(droppedMin)
	all := sliceFor[Dropped](n)
	var prev Dropped
	for range n {
		s := Dropped{Log: prev.Log + LogID(c.uvarint()), Attachment: Attachment(c.uvarint())}
		s.From = prev.endBefore(s) + LSN(c.uvarint())
		s.To = s.From + LSN(c.uvarint())
		s.Origin = c.origin(x)
		inOrder := s.Log > prev.Log || s.Log == prev.Log && s.Attachment >= prev.Attachment && s.From >= prev.endBefore(s)
		if !inOrder || s.To <= s.From || s.Origin == (Origin{}) {
			c.fail("origins: the dropped entries of log %d are out of order, or have no origin", s.Log)
			return nil
		}
		all = append(all, s)
		prev = s
	}
	return all
}
