package fsm

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// levelRecoveredEnds is the feature level from which a log remembers where recoveries left it.
const levelRecoveredEnds uint64 = 6

// recoveredEndsMax bounds what a log remembers. For older recoveries, EndAfter says that its
// result is not exact.
const recoveredEndsMax = 16

// recoveredEnd says that the recoveries which ended the incarnations [from, to) left a log with
// the tail end. The extents tell the same, but only until they are trimmed or cleaned.
type recoveredEnd struct {
	from, to uint64
	end      fragment.LSN
}

// EndAfter returns the tail that a log had after the recovery which ended an incarnation. It is 0
// if the log has not been attached since, and so still has that tail. If exact is false, the
// metadata no longer tell, and the tail was at most end.
func (s *State) EndAfter(l *Log, incarnation uint64) (end fragment.LSN, exact bool) {
	for _, r := range l.recoveredEnds {
		if r.from <= incarnation && incarnation < r.to {
			return r.end, true
		}
	}
	shared := l.Shared() // a fork takes positions in its source too
	for i, x := range shared {
		if s.incarnationOf(x.Epoch) > incarnation {
			return x.First, i > 0 || x.First == 1
		}
	}
	for i, x := range l.AllExtents() {
		if s.incarnationOf(x.Epoch) > incarnation {
			return x.First, i > 0 || x.First == l.Origin()
		}
	}
	return 0, true
}

func (s *State) incarnationOf(e fragment.Epoch) uint64 {
	if c, ok := s.Chain(e); ok {
		return c.Incarnation
	}
	return 0
}

// recoveredEndsWith returns the recovered ends of a log that goes on with some extents. It does
// not change the log.
func (s *State) recoveredEndsWith(l *Log, added ...Extent) []recoveredEnd {
	if s.cluster.Feature < levelRecoveredEnds {
		return nil
	}
	previous := uint64(1)
	if last, ok := l.Last(); ok {
		previous = s.incarnationOf(last.Epoch)
	} else if shared := l.Shared(); len(shared) > 0 {
		previous = s.incarnationOf(shared[len(shared)-1].Epoch)
	}
	ends := l.recoveredEnds
	if len(ends) > 0 {
		previous = max(previous, ends[len(ends)-1].to)
	}
	for _, x := range added {
		if current := s.incarnationOf(x.Epoch); current > previous {
			ends = append(slices.Clip(ends), recoveredEnd{from: previous, to: current, end: x.First})
			previous = current
		}
	}
	return ends[max(len(ends)-recoveredEndsMax, 0):]
}

// recoveredEndsUpTo returns the recovered ends that a fork at an LSN inherits.
func (l *Log) recoveredEndsUpTo(at fragment.LSN) (ends []recoveredEnd) {
	for _, r := range l.recoveredEnds {
		if r.end <= at {
			ends = append(ends, r)
		}
	}
	return ends
}

func (l *Log) checkRecoveredEnds() error {
	if n := len(l.recoveredEnds); n > recoveredEndsMax {
		return fmt.Errorf("it has %d recovered ends, the limit is %d", n, recoveredEndsMax)
	}
	var previous uint64
	for _, r := range l.recoveredEnds {
		if r.from < previous || r.to <= r.from || r.end == 0 {
			return fmt.Errorf("its recovered end %+v is empty or out of order", r)
		}
		previous = r.to
	}
	return nil
}

func recoveredEndsProto(ends []recoveredEnd) (all []*fsmpb.RecoveredEnd) {
	for _, r := range ends {
		all = append(all, &fsmpb.RecoveredEnd{From: r.from, To: r.to, End: uint64(r.end)})
	}
	return all
}

func recoveredEndsOf(all []*fsmpb.RecoveredEnd) (ends []recoveredEnd) {
	for _, p := range all {
		ends = append(ends, recoveredEnd{from: p.GetFrom(), to: p.GetTo(), end: fragment.LSN(p.GetEnd())})
	}
	return ends
}
