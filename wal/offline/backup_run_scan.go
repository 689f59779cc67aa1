package offline

import (
	"cmp"
	"context"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

const (
	// aheadBytes bounds the slices that are requested and not yet passed on.
	aheadBytes = 40 << 20
	// requestsAhead bounds the requests for them in one scan.
	requestsAhead = 128
	// gapShare is the inverse of the share of a request that may be other logs' bytes.
	gapShare = 8
)

// piece is the LSNs [from, to) of a log that one slice holds. The slice may reach further at both ends.
type piece struct {
	read     int // the position of the log's cursor in the scan
	extent   fragment.SharedExtent
	from, to fragment.LSN
	segment.SliceRead
}

// request is pieces that are read together.
type request struct {
	pieces []*piece
	bytes  int64         // what it has taken of the scan's memory
	done   chan struct{} // closed once the pieces have their slices
}

// scan reads the slices of several logs, each log's in order.
type scan struct {
	run      *Run
	cursors  []*cursor
	memory   *semaphore.Weighted // of aheadBytes
	requests chan *request       // in the order in which their pieces are passed on
}

// scanWithin returns the run's scanFunc, whose requests take their memory from a semaphore of aheadBytes.
func (r *Run) scanWithin(memory *semaphore.Weighted) scanFunc {
	return func(ctx context.Context, ranges []LogRange, visit func(int, LogPart) error) error {
		cursors := make([]*cursor, len(ranges))
		for i, x := range ranges {
			l, found := r.cfg.Metadata.Log(x.Log)
			if !found {
				l = &fsm.Log{ID: x.Log} // it has no extents, so all is lost
			}
			cursors[i] = newCursor(l, x.From, x.To)
		}
		return r.scan(ctx, memory, cursors, func(p *piece) error {
			return p.eachPart(ranges[p.read].Log, func(part LogPart) error { return visit(p.read, part) })
		})
	}
}

// eachPart splits a piece of a log into its batches and its losses.
func (p *piece) eachPart(log fragment.LogID, visit func(LogPart) error) error {
	batches, damage := p.Slice.Batches, p.Slice.Damage
	object := p.Row.Object().Key(p.extent.Epoch)
	for next := p.from; next < p.to; {
		part := LogPart{Extent: p.extent, Object: object}
		part.From = next
		switch {
		case len(batches) > 0 && batches[0].From() <= next:
			part.Batch = batches[0]
			part.To = min(part.Batch.To(), p.to)
			batches = batches[1:]
		case len(damage) > 0 && damage[0].From <= next:
			part.To = min(damage[0].To, p.to)
			part = part.asLost(log, damage[0].Object, damage[0].Err)
			damage = damage[1:]
		default:
			part.To = p.to
			part = part.asLost(log, object, errNoRow)
		}
		if part.To <= next {
			continue
		}
		if err := visit(part); err != nil {
			return err
		}
		next = part.To
	}
	return nil
}

// scan calls visit for all pieces of the cursors, from the caller's goroutine. The pieces of one log come in order.
// A visit must not wait for memory: it holds a part of it.
func (r *Run) scan(ctx context.Context, memory *semaphore.Weighted, cursors []*cursor, visit func(*piece) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &scan{run: r, cursors: cursors, memory: memory, requests: make(chan *request, requestsAhead)}
	var planErr error
	go func() {
		defer close(s.requests)
		planErr = s.plan(ctx)
	}()
	var err error
	for q := range s.requests {
		<-q.done
		if err == nil {
			err = q.visit(visit)
		}
		if err != nil {
			cancel()
		}
		memory.Release(q.bytes)
	}
	return cmp.Or(err, planErr)
}

func (q *request) visit(visit func(*piece) error) error {
	for _, p := range q.pieces {
		if p.Err != nil {
			return p.Err
		}
		if err := visit(p); err != nil {
			return err
		}
	}
	return nil
}

// plan starts all requests. It always serves the log whose next slice is the oldest. That keeps the logs in step, so
// those that share an object arrive at it together.
func (s *scan) plan(ctx context.Context) error {
	for {
		if err := s.lookUp(ctx); err != nil {
			return err
		}
		read := s.oldest()
		if read < 0 {
			return nil
		}
		for _, pieces := range s.take(read) {
			if err := s.start(ctx, pieces); err != nil {
				return err
			}
		}
	}
}

// lookUp gives rows to all cursors that have used theirs up.
func (s *scan) lookUp(ctx context.Context) error {
	g, looking := errgroup.WithContext(ctx)
	g.SetLimit(lookupsAtOnce)
	for _, c := range s.cursors {
		if c.needsLookUp() {
			g.Go(func() error { return s.run.lookUp(looking, c) })
		}
	}
	return cmp.Or(g.Wait(), ctx.Err())
}

// oldest returns the position of the cursor to serve next, or -1 if all are done.
func (s *scan) oldest() int {
	oldest := -1
	for i, c := range s.cursors {
		switch {
		case c.done():
		case c.hole != nil:
			return i
		case oldest < 0 || c.rows[0].TimeMin < s.cursors[oldest].rows[0].TimeMin:
			oldest = i
		}
	}
	return oldest
}

// take returns the next piece of a cursor, and all that come next for any cursor in the same object, grouped into requests.
func (s *scan) take(read int) [][]*piece {
	first := s.cursors[read]
	switch {
	case first.hole != nil:
		return [][]*piece{{first.takeHole(read)}}
	case first.rows[0].Lost:
		return [][]*piece{{first.takeRow(read)}}
	}
	epoch, object := first.extents[0].Epoch, first.rows[0].Object()
	var pieces []*piece
	for i, c := range s.cursors {
		for c.isAt(epoch, object) {
			pieces = append(pieces, c.takeRow(i))
		}
	}
	// The slices of one log ascend within an object, so this keeps their order.
	slices.SortStableFunc(pieces, func(a, b *piece) int { return cmp.Compare(a.Row.Offset, b.Row.Offset) })
	return splitAtGaps(pieces)
}

// splitAtGaps groups the pieces of an object, which are sorted by offset, so that few bytes are read in vain.
func splitAtGaps(pieces []*piece) (groups [][]*piece) {
	from := 0
	var wanted int64 // bytes of pieces[from:i]
	for i, p := range pieces {
		wanted += int64(p.Row.Length)
		if span := spanOf(pieces[from : i+1]); span-wanted > span/gapShare {
			groups = append(groups, pieces[from:i])
			from = i
			wanted = int64(p.Row.Length)
		}
	}
	return append(groups, pieces[from:])
}

// spanOf returns the bytes from the first piece to the end of the last.
func spanOf(pieces []*piece) int64 {
	first, last := pieces[0].Row, pieces[len(pieces)-1].Row
	return int64(last.Offset) + int64(last.Length) - int64(first.Offset)
}

// start waits for memory, and begins to read pieces. The scan's goroutine releases the memory.
func (s *scan) start(ctx context.Context, pieces []*piece) error {
	q := &request{pieces: pieces, done: make(chan struct{})}
	if !pieces[0].Row.Lost {
		q.bytes = min(spanOf(pieces), aheadBytes)
	}
	if err := s.memory.Acquire(ctx, q.bytes); err != nil {
		return err
	}
	go func() {
		defer close(q.done)
		s.read(ctx, pieces)
	}()
	s.requests <- q
	return nil
}

func (s *scan) read(ctx context.Context, pieces []*piece) {
	switch first := pieces[0]; {
	case len(first.Slice.Damage) > 0: // a hole
	case first.Row.Lost:
		first.Slice, first.Err = s.run.slices.Slice(ctx, first.extent.Epoch, first.Stay, first.Row)
	default:
		reads := make([]*segment.SliceRead, len(pieces))
		for i, p := range pieces {
			reads[i] = &p.SliceRead
		}
		s.run.slices.ReadSlices(ctx, first.extent.Epoch, reads)
	}
}
