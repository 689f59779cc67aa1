package reading

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/visibility"
)

// The forward stream's part in a backward read: see api.ReadRequest.OnlyEnd and Eager.

const (
	// A window has at most so many slices and bytes, or a single larger slice.
	windowSlices = 64
	windowBytes  = 4 << 20
)

// windowStart returns the lowest LSN of [from, to) from which on that range fits a window. The window does not span two
// of the cleaned part, the uploaded entries and those in memory.
func (s *Service) windowStart(ctx context.Context, l *Log, r api.ReadRequest, from fragment.LSN) (start fragment.LSN, err error) {
	if uploaded := l.Uploaded(); r.To > uploaded {
		return max(from, uploaded), nil
	}
	err = s.meta.RetryStale(ctx, func() error {
		return s.withLog(l, func(m *fsm.Log) error {
			if m.Base.Holds(r.To - 1) {
				d, err := s.baseOf(l, m, r.Memory).ReadDirectory(ctx)
				if err != nil {
					return err
				}
				start, err = stepBack(max(from, m.Start()), r.To, func(lsn fragment.LSN) (fragment.Row, error) { return d.From(lsn)[0].Row(), nil })
				return err
			}
			from := max(from, m.First)
			s.loadIndexesBefore(l, m, from, r.To)
			start, err = stepBack(from, r.To, func(lsn fragment.LSN) (fragment.Row, error) { return s.rowAt(ctx, l, from, lsn) })
			return err
		})
	})
	return start, err
}

// loadIndexesBefore starts to load the indexes of the last extents of [from, to). A look-up would wait for one after the other.
func (s *Service) loadIndexesBefore(l *Log, m *fsm.Log, from, to fragment.LSN) {
	if s.cfg.CacheBytes <= 0 { // each index would be read twice
		return
	}
	for n := 0; n < windowSlices && to > from; n++ {
		x, _, found := visibility.ExtentAt(m, to-1)
		if !found {
			return
		}
		if x.First >= from {
			s.tasks.Go(func() { s.loadExtent(x, x.First) })
		} else if last := to - 1; n > 0 { // the read probably needs few of this one's indexes
			s.tasks.Go(func() { _, _, _ = s.rows(s.tasks.Context(), l, last, 1) }) // the look-up reports a failure
		}
		to = x.First
	}
}

// rowAt returns the row that holds an LSN. It finds the start of a lost range, as far down as floor.
func (s *Service) rowAt(ctx context.Context, l *Log, floor, lsn fragment.LSN) (fragment.Row, error) {
	_, rows, err := s.rows(ctx, l, lsn, 1)
	if err != nil || len(rows) == 0 {
		return fragment.Row{First: lsn}, err // the read reports an LSN that has no row
	}
	row, end := rows[0], rows[0].End()
	// Where no index has a row, a lost one is made up that begins at the LSN which was looked up.
	for row.Lost && floor < row.First {
		mid := floor + (row.First-floor)/2
		if _, rows, err = s.rows(ctx, l, mid, 1); err != nil {
			return fragment.Row{}, err
		}
		if len(rows) > 0 && rows[0].Lost && rows[0].End() == end {
			row = rows[0]
		} else {
			floor = mid + 1
		}
	}
	return row, nil
}

// stepBack is windowStart for one part of a log. rowAt returns the slice that holds an LSN.
func stepBack(from, to fragment.LSN, rowAt func(fragment.LSN) (fragment.Row, error)) (fragment.LSN, error) {
	last, err := rowAt(to - 1)
	if err != nil {
		return 0, err
	}
	start, bytes := last.First, int(last.Length)
	for n := 1; n < windowSlices && start > from; n++ {
		row, err := rowAt(start - 1)
		bytes += int(row.Length)
		if err != nil || bytes > windowBytes { // a failure shows in the next window
			break
		}
		start = row.First
	}
	return min(max(start, from), to-1), nil
}

// lookUpAll announces all slices of an eager read. A failure shows when they are needed.
func (st *stream) lookUpAll(ctx context.Context, m *fsm.Log) {
	p := st.ahead
	p.eager = true
	p.begun = true
	if m.Base.Holds(st.next) {
		if st.enterBase(ctx, m) == nil {
			pieces, _ := st.cleaned.Unload(st.next)
			st.cleaned.planned, _ = pieces.(logservice.Planner)
		}
		return
	}
	end := min(st.r.To, st.l.Uploaded())
	for next := st.next; next < end; next = p.queue[len(p.queue)-1].row.End() {
		if p.lookUp(ctx, next, end, len(p.queue)+windowSlices) != nil {
			return
		}
	}
}

// readBase opens the base at the stream's position. An eager read takes no piece beyond its end.
func (st *stream) readBase(ctx context.Context, m *fsm.Log, oneBlock bool) (*base.Reader, error) {
	if oneBlock {
		return st.s.baseOf(st.l, m, st.r.Memory).ReadOne(ctx, m.ID, st.next)
	}
	if !st.r.Eager {
		return st.s.baseOf(st.l, m, st.r.Memory).Read(ctx, m.ID, st.next)
	}
	eager := api.ReadRequest{Memory: st.r.Memory, Eager: true}
	return st.s.baseFor(st.l, m, eager).ReadRange(ctx, m.ID, st.next, st.r.To)
}

// prefetchAll starts to load the slices of an eager read. The windows of a backward read count as separate readers,
// so they stop at the share of the budget, and at the requests, that one forward reader may have.
func (p *prefetcher) prefetchAll() {
	sw := p.sweep
	sw.mu.Lock()
	defer sw.mu.Unlock()
	for _, w := range p.queue {
		if w.load != nil || w.cached || p.fetchesPartOf(w) {
			continue
		}
		w.cached = p.isCached(w)
		if w.cached {
			continue
		}
		overShare := sw.ahead+int64(w.length) > sw.aheadMax/(aloneShare+1)*aloneShare
		if overShare || sw.requests >= loneDepthMax || !sw.prefetch(w) {
			return
		}
	}
}
