package fragment

import "slices"

// The section of deleted producers adds to the sections before it, as the streams section does.

const deletedMin = 3

func hasDeleted(s LogState) bool { return len(s.Deleted) > 0 }

func (d *Directory) hasDeleted() bool {
	return slices.ContainsFunc(d.States, hasDeleted) || slices.ContainsFunc(d.indexStates(), hasDeleted)
}

// withDeleted returns s with further deleted producers, and without the states of any deleted one.
// An id is never given out again, so a deletion wins whatever the order of the changes.
func (s LogState) withDeleted(more []ProducerID) LogState {
	if len(more) > 0 {
		s.Deleted = slices.Compact(slices.Sorted(slices.Values(slices.Concat(s.Deleted, more))))
	}
	isDeleted := func(p ProducerState) bool {
		_, found := slices.BinarySearch(s.Deleted, p.ID)
		return found
	}
	if len(s.Deleted) > 0 && slices.ContainsFunc(s.Producers, isDeleted) {
		s.Producers = slices.DeleteFunc(slices.Clone(s.Producers), isDeleted)
	}
	return s
}

func (d *Directory) appendDeleted(dst []byte) []byte {
	ids := func(dst []byte, of LogState) []byte {
		dst = appendUvarint(dst, uint64(len(of.Deleted)))
		var prev ProducerID
		for _, id := range of.Deleted {
			dst = appendUvarint(dst, uint64(id-prev))
			prev = id
		}
		return dst
	}
	dst = appendSparse(dst, d.States, hasDeleted, ids)
	return appendSparse(dst, d.indexStates(), hasDeleted, ids)
}

func (d *Directory) decodeDeleted(c *cursor) {
	decodeSparse(c, d.States, deletedMin, c.deleted)
	decodeSparse(c, d.indexStates(), deletedMin, c.deleted)
	if !d.hasDeleted() {
		c.fail("an empty section")
	}
}

func (c *cursor) deleted(of *LogState) {
	n := c.items(1)
	of.Deleted = sliceFor[ProducerID](n)
	var prev ProducerID
	for range n {
		id := prev + ProducerID(c.uvarint())
		if id <= prev {
			c.fail("deleted producers of log %d are out of order", of.Log)
			return
		}
		of.Deleted = append(of.Deleted, id)
		prev = id
	}
}
