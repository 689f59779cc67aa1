package producers

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// Unstored is what a Table knows beyond the state that its log's chain has. It holds for one attachment.
type Unstored struct {
	given  uint64
	reused []reusedProducer // the closed ones come first, oldest first
}

// reusedProducer is a producer that is closed, or whose epoch Reuse has raised.
type reusedProducer struct {
	id     fragment.ProducerID
	epoch  fragment.ProducerEpoch
	closed bool
}

// Unstored compares the table with the chain's state, which must have all of the log's batches.
func (p *Table) Unstored(stored fragment.LogState) Unstored {
	u := Unstored{given: p.given}
	for _, id := range p.closed {
		if s := p.byID[id]; s != nil {
			u.reused = append(u.reused, reusedProducer{id: id, epoch: s.Epoch, closed: true})
		}
	}
	for _, old := range stored.Producers {
		if s := p.byID[old.ID]; s != nil && s.Epoch > old.Epoch && !slices.Contains(p.closed, s.ID) {
			u.reused = append(u.reused, reusedProducer{id: s.ID, epoch: s.Epoch})
		}
	}
	return u
}

// Resume continues an attachment in a table that was made from the chain's state.
func (p *Table) Resume(u Unstored) {
	p.given = u.given
	for _, r := range u.reused {
		s := p.byID[r.id]
		if s == nil { // it has expired in the chain
			continue
		}
		s.Epoch = r.epoch
		if r.closed {
			p.closed = append(p.closed, r.id)
		}
	}
}
