package indexstore

import (
	"iter"

	"github.com/wpd-io/wpd/segment/checked"
)

// Copy is one of the two objects of a part.
type Copy struct {
	Key  string
	Part checked.PartID
}

// Copies yields both copies of each part of the root, which may be nil.
func (r *Root) Copies() iter.Seq[Copy] {
	return func(yield func(Copy) bool) {
		for _, p := range r.Parts() {
			for _, key := range p.ID.Keys(r.Epoch) {
				if !yield(Copy{Key: key, Part: p.ID}) {
					return
				}
			}
		}
	}
}
