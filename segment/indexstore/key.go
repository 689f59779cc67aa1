package indexstore

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// ParsePartKey is the inverse of PartID.Keys. It reports false for any other key.
func ParsePartKey(key string) (fragment.Epoch, checked.PartID, bool) {
	return checked.ParsePartKey(key)
}

// Ref names the first object of an index: the whole index, or its root.
type Ref struct {
	Key      string
	Size     uint64
	Checksum uint32
}

// Keys returns the keys under which the object is stored. That of a compacted cut has two.
func (r Ref) Keys() []string {
	e, id, err := fragment.ParsePackKey(r.Key)
	if err != nil {
		return []string{r.Key}
	}
	both := fragment.CompactedIndexKeys(e, id.Job)
	return both[:]
}
