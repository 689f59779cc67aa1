package producers

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// A closed anonymous producer is not removed: its state must go on answering late
// duplicates. The next writer continues its sequence instead, so the table grows with
// the number of writers that are open at once. Nothing of this is stored. To the chain,
// the writers of one producer look like a single writer.

// Close offers an anonymous producer for Reuse. Its writer promises that each of its
// batches has a final answer. a and durable are the log's attachment and durable tail.
//
// Close ignores what it cannot prove safe; such a producer expires when idle. The epoch
// tells a repeated Close from that of the next writer. Reuse raises it only in memory,
// so the producer must be of this attachment: no other table knows who has it.
func (p *Table) Close(id fragment.ProducerID, epoch fragment.ProducerEpoch, a fragment.Attachment, durable fragment.LSN) {
	if len(p.closed) >= p.most {
		p.sweep()
	}
	s := p.byID[id]
	if s == nil || s.Name != "" || s.Epoch != epoch || fragment.Attachment(id>>32) != a || infoOf(s).LastLSN >= durable {
		return
	}
	if slices.Contains(p.closed, id) {
		return
	}
	p.closed = append(p.closed, id)
	if len(p.closed) > p.most { // the oldest is the first that Reuse must pass over
		p.closed = p.closed[1:]
	}
}

// Reuse returns the producer that was closed last, under a higher epoch, or nil. The
// caller must not change the result.
func (p *Table) Reuse() *fragment.ProducerState {
	if p.allInUse() {
		return nil
	}
	for i, id := range slices.Backward(p.closed) {
		// The chain expires a producer by the time of its last batch, even after it was reused.
		if s := p.byID[id]; s.Time >= now()-idleMax/2 {
			p.closed = slices.Delete(p.closed, i, i+1)
			s.Epoch++
			return s
		}
	}
	return nil
}
