package decoder

// Import is what an attach record says of a log that was appended to at given LSNs. First 0: it was not.
type Import struct {
	Source   string
	First    uint64
	Promoted bool
	Cleaned  CleanedPart
}

// CleanedPart is what was cleaned in the source of an import. To 0: nothing.
type CleanedPart struct {
	To, Dropped, Entries uint64
	Appended, Time       int64
}

// imports reads the section that adds to slices and attach records. From here on, a slice's Count is that of its LSNs.
func (o *Object) imports(c *cursor) {
	sparse(c, o.Slices, func(s *Slice) {
		absent := c.uvarint()
		must(absent > 0, "a slice that lacks no LSN")
		s.Count += absent
	})
	sparse(c, o.Attached, func(a *Attached) {
		a.Import = Import{Source: c.text(), First: c.uvarint()}
		flags := c.uvarint()
		must(flags < 4, "an import with the flags %d", flags)
		a.Import.Promoted = flags&1 != 0
		if flags&2 != 0 {
			a.Import.Cleaned = CleanedPart{c.uvarint(), c.uvarint(), c.uvarint(), c.zigzag(), c.zigzag()}
			must(a.Import.Cleaned.Dropped < a.Import.Cleaned.To, "a dropped tombstone beyond the cleaned part")
		}
		must(a.Import.First > 0, "an import from LSN 0")
	})
}

// span returns the number of LSNs that a batch covers.
func span(batch []byte) uint64 {
	if batch[4] == 3 {
		return u64(batch[80:])
	}
	return uint64(u32(batch[56:]))
}

// sparseEntries reads the entries of a sparse batch in a slice.
func (b *Batch) sparseEntries(header, entries []byte) {
	c := &cursor{decompress(header[5], u32(header[60:]), 68<<20, entries)}
	next, time := b.LSN, int64(0)
	for range b.Count {
		next += c.uvarint() + 1
		time += c.zigzag()
		b.Entries = append(b.Entries, c.entry(next-1, time))
	}
	c.end()
	must(next <= b.LSN+span(header), "an entry beyond its batch")
	must(b.Count == 0 || time == b.Time && b.Entries[0].Time == b.Time-int64(u64(header[88:])), "the times of a sparse batch")
}
