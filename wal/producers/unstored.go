package producers

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/logbudget"
)

// Unstored returns what the table knows beyond the chain's state, which must have all of the log's batches.
func (p *Table) Unstored(stored fragment.LogState) logbudget.IdleProducers {
	u := logbudget.IdleProducers{Given: p.given}
	for _, id := range p.closed {
		if s := p.byID[id]; s != nil {
			u.Reused = append(u.Reused, logbudget.IdleReused{ID: id, Epoch: s.Epoch, Closed: true})
		}
	}
	for _, old := range stored.Producers {
		if s := p.byID[old.ID]; s != nil && s.Epoch > old.Epoch && !slices.Contains(p.closed, s.ID) {
			u.Reused = append(u.Reused, logbudget.IdleReused{ID: s.ID, Epoch: s.Epoch})
		}
	}
	return u
}

// Resume continues an attachment in a table that was made from the chain's state.
func (p *Table) Resume(u logbudget.IdleProducers) {
	p.given = u.Given
	for _, r := range u.Reused {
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
