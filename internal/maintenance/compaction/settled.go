package compaction

import (
	"context"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

// settled is what a visit remembers of a compacted cut that needed no work, so that the next pass over
// a changed chain does not read it. It only decides which cuts are read: no job relies on it.
type settled struct {
	size       indexSize
	outline    outline
	stateParts bool                // a compacted cut behind it frees them
	eager      bool                // an eager pass finds no work either
	due        time.Time           // when it may have work even if nothing changes; zero: never
	futile     []fragment.ObjectID // see visit.futile
}

// change says which rows of a stay must be judged again: from the cut that holds object at, up to an LSN.
type change struct {
	at    uint64
	until fragment.LSN
}

// changeOf returns the change of a stay whose uses now have another sum. A trim concerns only the rows before it.
func changeOf(was stayDigest, uses []fsm.Use, sum usesSum) change {
	if sum.rest != was.sum.rest {
		return change{at: was.at, until: was.entries.To}
	}
	c := change{at: was.at}
	for _, u := range uses {
		c.until = max(c.until, min(u.From, was.entries.To))
	}
	return c
}

// settle remembers a run of one compacted cut that the pass has left as it was.
func (p *pass) settle(r *run) {
	s := settled{size: r.size(), outline: outlineOf(r, (*object).mergeable), stateParts: len(r.stateParts) > 0}
	if r.waits {
		s.due = time.Now().Add(waitRecheck)
	}
	partlyDead := false
	for id, o := range r.objects {
		partlyDead = partlyDead || o.live < o.bytes
		if _, futile := p.futile[id]; futile {
			s.futile = append(s.futile, id)
		}
	}
	s.eager = (p.eager || !partlyDead) && len(s.futile) == 0
	p.settled[r.firstKey] = s
	p.outlines[r.firstKey] = s.outline
}

// stillSettled reports whether a cut on its own needs no more work than at the last visit.
func (p *pass) stillSettled(cut fragment.Cut) (settled, bool) {
	s, ok := p.wasSettled[cut.Index.Key]
	due := !s.due.IsZero() && !time.Now().Before(s.due)
	stricter := p.eager && !s.eager // than the last visit
	if !ok || due || stricter {
		return s, false
	}
	for _, c := range p.changes {
		if c.at < cut.To {
			return s, false
		}
	}
	return s, true
}

// nextConcerns reports whether the cut behind the settled cuts[i] makes work of it. It is true if that
// cut cannot be read: the run then meets the error again, and reports it.
func (p *pass) nextConcerns(ctx context.Context, id segment.Chain, cuts []fragment.Cut, i int, s settled) bool {
	if i+1 == len(cuts) || !cuts[i+1].Compacted() {
		return false
	}
	if s.stateParts {
		return true
	}
	if next, ok := p.stillSettled(cuts[i+1]); ok {
		return joins(s.size, next.size)
	}
	next, err := p.open(ctx, id, cuts[:i+2])
	return err != nil || joins(s.size, sizeOf(next.index, next.needs))
}

// keepSettled passes a cut that was not read on to the next visit.
func (p *pass) keepSettled(cut fragment.Cut, s settled) {
	p.settled[cut.Index.Key] = s
	p.outlines[cut.Index.Key] = s.outline
	if !s.due.IsZero() {
		p.returnAt(s.due)
	}
	for _, id := range s.futile {
		p.futile[id] = p.wasFutile[id]
	}
}
