package offline

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/checked"
)

// surveysOf returns the surveys of an earlier view of the bucket, if they are as good as new ones. previous may be nil.
func (b *Bucket) surveysOf(ctx context.Context, previous *Bucket) ([]*surveyor, error) {
	if previous == nil || !b.skims || previous.cluster != b.cluster {
		return nil, nil
	}
	now, then := &b.meta, &previous.meta
	recovered := now.id.Incarnation != then.id.Incarnation && then.chains != nil
	knowsLess := now.highestAttachment < then.highestAttachment || now.highestLog < then.highestLog
	if recovered || knowsLess {
		return nil, nil
	}
	if same, err := b.hasNewestChainOf(ctx, previous); !same || err != nil {
		return nil, err
	}
	return previous.surveys, nil
}

// hasNewestChainOf reports whether the newest chain is still the one of an earlier view, by the same writer. Otherwise the
// bucket may have been put back to an older copy, and a key may hold another object than it did.
func (b *Bucket) hasNewestChainOf(ctx context.Context, previous *Bucket) (bool, error) {
	if len(b.chains) == 0 || len(previous.surveys) == 0 {
		return false, nil
	}
	newest, was := b.chains[0], previous.surveys[0].chain
	if newest.epoch != was.epoch {
		return false, nil
	}
	opening, err := checked.Read(ctx, b.store, checked.At(b.cluster, newest.epoch, fragment.ObjectID{}), checked.Head)
	if checked.VerdictOf(err) == checked.Unanswered {
		return false, err
	}
	return err == nil && opening.Head.Nonce == was.nonce, nil
}

// continues reports whether a new listing of a chain still has all that an earlier survey has found.
func (c *chain) continues(earlier *surveyor) bool {
	was := earlier.chain
	if !earlier.intact || was.start != c.start {
		return false
	}
	end := was.end
	if was.sealed {
		end++
	}
	seal := c.sealAt()
	sameEnd := seal == 0 || seal == was.end || seal > was.end && !was.sealed
	return sameEnd && (end <= c.start || c.listed.Len() > 0 && c.listed.Runs[0].From == c.start && c.listed.Runs[0].To >= end)
}

// resume makes s go on where an earlier survey of its chain has ended. That survey stays as it is.
func (s *surveyor) resume(earlier *surveyor) {
	for a, was := range earlier.places {
		st := *was.position
		st.limit = 0 // assemble sets it
		st.spans = slices.Clone(st.spans)
		s.ledger.stays[a] = &st
		if was.attached != nil {
			s.place(&st).describe(was.attached)
		}
	}
	c, was := s.chain, earlier.chain
	c.opening = was.opening
	c.nonce = was.nonce
	c.end = was.end
	c.sealed = was.sealed
	s.skipped = earlier.skipped
	s.resumed = true
}
