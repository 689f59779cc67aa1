package fragment

import "slices"

// IndexObject is a fragment or a pack that a compacted index keeps alive.
type IndexObject struct {
	ID ObjectID
	// Bytes is the length of all its slices, also of those that the index no longer has rows of.
	Bytes uint32
}

// indexObjectMin is the least that an IndexObject takes when encoded, in bytes.
const indexObjectMin = 4

// object returns the place of an object in x.Objects.
func (x *Index) object(id ObjectID) (int, bool) {
	return slices.BinarySearchFunc(x.Objects, id, func(o IndexObject, id ObjectID) int { return o.ID.Compare(id) })
}

// appendCompacted encodes a compacted index. A row whose object is not listed gets a place
// outside the list, which every decoder refuses.
func appendCompacted(dst []byte, x *Index) []byte {
	dst = appendUvarint(dst, x.From)
	dst = appendUvarint(dst, x.To-x.From)
	dst = appendUvarint(dst, uint64(len(x.Objects)))
	for _, o := range x.Objects {
		dst = appendUvarint(dst, o.ID.Job.Incarnation)
		dst = appendUvarint(dst, o.ID.Job.Index)
		dst = appendUvarint(dst, o.ID.N)
		dst = appendUvarint(dst, uint64(o.Bytes))
	}
	dst = appendUvarint(dst, uint64(len(x.Logs)))
	for _, l := range x.Logs {
		dst = appendUvarint(dst, uint64(l.Log))
		dst = appendUvarint(dst, uint64(l.Attachment))
		dst = appendUvarint(dst, uint64(len(l.Rows)))
		var prev Row
		for _, r := range l.Rows {
			// Row.append writes N minus the N of prev, which stays 0 here.
			if !r.Lost {
				i, ok := x.object(r.Object())
				if !ok {
					i = len(x.Objects)
				}
				r.N = uint64(i)
			}
			dst = r.append(dst, prev)
			prev, prev.N = r, 0
		}
	}
	return appendStates(dst, x.States)
}

func (c *cursor) compacted() *Index {
	x := &Index{From: c.uvarint(), Compacted: true}
	if x.To = x.From + c.uvarint(); x.To <= x.From {
		c.fail("compacted index of objects [%d, %d)", x.From, x.To)
	}
	c.indexObjects(x)
	logs := c.count(indexLogMin)
	x.Logs = sliceFor[IndexLog](logs)
	for range logs {
		l := IndexLog{Log: LogID(c.uvarint()), Attachment: Attachment(c.uvarint())}
		if n := len(x.Logs); n > 0 && compareIndexLog(x.Logs[n-1], l) >= 0 {
			c.fail("logs of an index are out of order")
		}
		if l.Rows = c.compactedRows(x, l.Log); c.err != nil {
			return x
		}
		x.Logs = append(x.Logs, l)
	}
	x.States = c.states()
	return x
}

func (c *cursor) indexObjects(x *Index) {
	n := c.count(indexObjectMin)
	x.Objects = sliceFor[IndexObject](n)
	for i := range n {
		o := IndexObject{
			ID:    ObjectID{Job: Job{Incarnation: c.uvarint(), Index: c.uvarint()}, N: c.uvarint()},
			Bytes: uint32(c.bounded(ObjectBytesMax)),
		}
		switch {
		case i > 0 && x.Objects[i-1].ID.Compare(o.ID) >= 0:
			c.fail("objects of an index are out of order")
		case o.ID.Job.IsZero() && (o.ID.N < x.From || o.ID.N >= x.To):
			c.fail("an index of objects [%d, %d) keeps fragment %d", x.From, x.To, o.ID.N)
		}
		if c.err != nil {
			return
		}
		x.Objects = append(x.Objects, o)
	}
}

func (c *cursor) compactedRows(x *Index, log LogID) []Row {
	n := c.count(rowMin)
	rows := sliceFor[Row](n)
	var prev Row
	for range n {
		r := c.row(prev)
		switch {
		case r.First < prev.End() || r.End() < r.First:
			c.fail("rows of log %d are out of order", log)
		case r.Lost && (r.N < x.From || r.N >= x.To):
			c.fail("a lost row of log %d names object %d, outside of [%d, %d)", log, r.N, x.From, x.To)
		case r.Lost:
		case r.N >= uint64(len(x.Objects)):
			c.fail("a row of log %d names object %d of %d", log, r.N, len(x.Objects))
		default:
			id := x.Objects[r.N].ID
			r.Job, r.N = id.Job, id.N
		}
		if c.err != nil {
			return nil
		}
		rows = append(rows, r)
		prev, prev.N = r, 0
	}
	return rows
}
