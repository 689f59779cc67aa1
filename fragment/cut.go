package fragment

// Cut is a segment: the objects [From, To) of a chain, with their index.
type Cut struct {
	From, To uint64
	Index    IndexRef
}

// Compacted reports whether the cut is the result of a compaction. Then only the objects
// that its index lists are kept, and the chain cannot rebuild that index.
func (c Cut) Compacted() bool { return c.Index.Compacted() }

// IndexRef names the first object of an index: the whole index, or its root.
type IndexRef struct {
	Key      string
	Size     uint64
	Checksum uint32 // CRC32C of its bytes
}

// Compacted reports whether a compaction wrote the index.
func (r IndexRef) Compacted() bool {
	_, _, err := ParsePackKey(r.Key)
	return err == nil
}

// Keys returns the keys under which the object is stored. That of a compacted cut has two.
func (r IndexRef) Keys() []string {
	e, id, err := ParsePackKey(r.Key)
	if err != nil {
		return []string{r.Key}
	}
	both := CompactedIndexKeys(e, id.Job)
	return both[:]
}
