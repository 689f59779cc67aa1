package reading

import (
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/visibility"
)

// Each extent of a log has its rows in another index. A log that many starts of a node have written has many short
// extents, and a reader would wait for their indexes one after the other. So it loads them into the cache ahead of its look-ups.

// extentsAhead has the ends of the extents whose indexes a reader has asked for, in order.
type extentsAhead []fragment.LSN

// extentsToLoad returns how many extents after at should have their indexes loaded, once rows are looked up there. If they are
// like this one, they hold twice the slices that the reader prefetches. So the indexes are there when the prefetch gets to them.
func extentsToLoad(at place, rows []fragment.Row, depth int) int {
	if depth == 0 || at.to == 0 || rows[len(rows)-1].End() < at.to {
		return 0
	}
	// The extent's earlier slices are probably like these.
	slices := float64(len(rows)) * float64(at.to-at.attachment.First) / float64(at.to-rows[0].First)
	return max(1, int(2*float64(depth)/max(slices, 1)))
}

// load makes sure that the indexes of n extents from an LSN on are asked for, as far as they begin before end.
func (a *extentsAhead) load(s *Service, l *Log, from, end fragment.LSN, n int) {
	if n == 0 || s.cfg.CacheBytes <= 0 { // without a cache, each index would be read twice
		return
	}
	m, err := s.meta.Log(l.id)
	if err != nil {
		return // the reader's next look-up reports that
	}
	for len(*a) > 0 && (*a)[0] <= from {
		*a = (*a)[1:]
	}
	if len(*a) > 0 {
		from = (*a)[len(*a)-1]
	}
	for len(*a) < n && from < end {
		x, _, found := visibility.ExtentAt(m, from)
		if !found || x.End == 0 { // the last one may be on another node's chain, which a look-up would begin to follow
			return
		}
		first := from
		s.tasks.Go(func() {
			_, rows, _ := s.rows(s.tasks.Context(), l, first, plannedMax) // a failure shows when the reader looks them up
			goesOn := len(rows) > 0 && len(rows) < plannedMax && rows[len(rows)-1].End() < x.End
			if goesOn { // in other indexes
				s.loadExtent(x, rows[len(rows)-1].End())
			}
		})
		from = x.End
		*a = append(*a, from)
	}
}

const (
	// A walk has the indexes of walkGrowth extents loaded for each that it has passed, and of at most walkAheadMax.
	walkGrowth   = 4
	walkAheadMax = 64
)

// rowWalk is a series of calls of Rows that passes one extent after the other, as retention by size does.
type rowWalk struct {
	next   fragment.LSN // where the last extent that it passed ends
	passed int
	ahead  extentsAhead
}

// walkAhead is called when Rows returns the rows up to end. If they end their extent, it loads the indexes of the next
// ones. It begins with the second extent, because many callers stop within the rows of the first.
func (s *Service) walkAhead(l *Log, at place, end fragment.LSN) {
	if at.to == 0 {
		l.walk.Store(nil)
		return
	}
	if end < at.to {
		return
	}
	w := l.walk.Swap(nil)
	if w == nil || w.next != at.attachment.First {
		w = new(rowWalk)
	}
	w.ahead.load(s, l, at.to, math.MaxUint64, min(walkGrowth*w.passed, walkAheadMax))
	w.next = at.to
	w.passed++
	l.walk.Store(w)
}
