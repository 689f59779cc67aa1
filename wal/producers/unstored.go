package producers

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// Unstored is what only the table of an evicted log knew of its producers. It holds for one attachment.
type Unstored struct {
	given  uint64           // how many ids were given out
	reused []reusedProducer // the closed ones come first, oldest first
}

// reusedProducer is an anonymous producer that is closed, or whose epoch was raised in memory for its next writer.
type reusedProducer struct {
	ID     fragment.ProducerID
	Epoch  fragment.ProducerEpoch
	Closed bool
}

// Unstored returns what the table knows beyond the chain's state, which must have all of the log's batches.
func (p *Table) Unstored(stored fragment.LogState) Unstored {
	u := Unstored{given: p.given}
	for _, id := range p.closed {
		if s := p.byID[id]; s != nil {
			u.reused = append(u.reused, reusedProducer{ID: id, Epoch: s.Epoch, Closed: true})
		}
	}
	for _, old := range stored.Producers {
		if s := p.byID[old.ID]; s != nil && s.Epoch > old.Epoch && !slices.Contains(p.closed, s.ID) {
			u.reused = append(u.reused, reusedProducer{ID: s.ID, Epoch: s.Epoch})
		}
	}
	return u
}

// Resume continues an attachment in a table that was made from the chain's state.
func (p *Table) Resume(u Unstored) {
	p.given = u.given
	for _, r := range u.reused {
		s := p.byID[r.ID]
		if s == nil { // it has expired in the chain
			continue
		}
		s.Epoch = r.Epoch
		if r.Closed {
			p.closed = append(p.closed, r.ID)
		}
	}
}
