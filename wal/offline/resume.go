package offline

import "slices"

// surveysOf returns the surveys of an earlier view of the bucket, if they are as good as new ones. previous may be nil.
func (b *Bucket) surveysOf(previous *Bucket) []*surveyor {
	if previous == nil || !b.skims || previous.cluster != b.cluster {
		return nil
	}
	now, then := &b.meta, &previous.meta
	recovered := now.id.Incarnation != then.id.Incarnation && then.chains != nil
	knowsLess := now.highestAttachment < then.highestAttachment || now.highestLog < then.highestLog
	if recovered || knowsLess {
		return nil
	}
	return previous.surveys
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
	c.end = was.end
	c.sealed = was.sealed
	s.skipped = earlier.skipped
	s.resumed = true
}
