package reading

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

const (
	// depthMax bounds the slices that a reader prefetches by itself.
	depthMax = 16
	// largeDepthMax replaces depthMax for a reader that shares no requests, and whose slices have largeSliceBytes or
	// more. The prefetch budget then bounds the requests of all such readers.
	largeDepthMax   = 64
	largeSliceBytes = 1 << 20
	// While a node has at most deepReadersMax readers with slices to read, their number bounds the requests, and
	// largeDepthMax holds for small slices too.
	deepReadersMax = 4
	// loneDepthMax replaces it for tiny slices of a node's only such reader: the replay of fragments that are not
	// compacted yet takes as long as their requests.
	loneDepthMax   = 192
	tinySliceBytes = 32 << 10
	// lagMax is how many slices a reader may be behind an object and still get its slice of it.
	lagMax = 24
	// plannedMax bounds the slices that a reader has looked up. It exceeds lagMax, so that the sweep
	// sees a reader fall behind before it loses sight of that reader.
	plannedMax = lagMax + 12
	// pacedPlannedMax replaces plannedMax for readers that keep pace with each other. Those that share
	// no object with a late reader stop only when they are lagMax ahead of one that waits for it.
	pacedPlannedMax = 2*lagMax + 16
	// lookUpMin is how many slices a reader that shares requests looks up at a time.
	lookUpMin = 8
	// tailLagMax is how many slices a reader may fall behind the end of its log and still count as tailing.
	tailLagMax = 8
)

// prefetcher reads the slices of one log in order. It looks up the next slices and announces them
// to the sweep, which loads them. It prefetches one slice at first, and four times as many with each
// slice that was used. Not safe for concurrent use.
type prefetcher struct {
	s      *Service
	l      *Log
	sweep  *sweep
	memory *api.ReadMemory // of the read
	flow   uint64          // its requests share the link as one
	wake   chan struct{}   // signals that the sweep has started to load the first slice of queue

	tailing bool // the reader has reached the end of its log or chain, and has stayed near it
	closed  bool
	begun   bool
	eager   bool // it prefetches all its slices, and keeps pace with no other reader; set before it announces any
	// shortTail is the log's tail at the start of a read, if few entries lie before it; see prefetch_short.go.
	shortTail fragment.LSN
	extents   extentsAhead
	page      page // zero if the read has no bound
	paging    bool // page continues an earlier one

	// Guarded by sweep.mu. Only the reader changes queue, so the reader may read it without the lock.
	queue  []*want   // the next slices, in order and without a hole
	depth  int       // how many of them to prefetch
	ahead  int64     // this reader's part of sweep.ahead
	read   int64     // the bytes of the slices that it has taken, from where it began in them
	began  time.Time // when queue last ceased to be empty
	used   time.Time // when the reader last took a slice, or was asked for its next one
	group  any       // see peers
	driven bool      // a front end chooses which of its many readers goes next: see logservice.Planner
	short  bool      // see isShortFrom
	shares bool      // one request has served this reader and another

	// Guarded by sweep.mu.
	end       fragment.LSN // of the read, when it last took a slice
	bypasses  bool         // it has had a private request
	leftovers []leftover   // see dropLeftovers
	partBytes int64        // see reservePart
}

// want is a slice that a reader has looked up.
type want struct {
	p   *prefetcher
	at  *place
	row *fragment.Row // shared with the index

	// The slice's bytes in its object. They exceed the row's if a fork ends inside the slice.
	offset, length uint32
	// The slices and bytes that precede this one, counted from an arbitrary start.
	seq    uint32
	before int64

	// Guarded by sweep.mu.
	object  *object // nil: the slice is read by itself, or was dropped
	load    *load   // nil: it is neither in memory nor on its way
	blocked *block  // set while the reader waits for the sweep to start the load
	needed  bool    // the reader is waiting for this slice
	cached  bool    // the cache had it, so it was not prefetched
	taken   bool
}

// lag is the number of slices that w's reader must use before w. The caller holds sweep.mu.
func (w *want) lag() int { return int(w.seq - w.p.queue[0].seq) }

// backlog is the size of the slices that lag counts.
func (w *want) backlog() int64 { return w.before - w.p.queue[0].before }

// near reports whether one request may cover w and a later slice of the same object.
func (w *want) near(later *want) bool {
	gap := uint64(gapBytesMax)
	if inPack := !w.row.Job.IsZero(); inPack {
		gap = min(max(packGapShare*uint64(w.length+later.length), packGapBytesMin), gapBytesMax)
	}
	return uint64(later.offset) <= uint64(w.offset+w.length)+gap
}

func (w *want) epoch() fragment.Epoch { return w.at.view.Chain.Epoch }

func (w *want) stored() fragment.Row { return w.at.stored(*w.row) }

func (w *want) origin() origin {
	return origin{log: w.at.attachment.Log, key: w.at.key, chain: w.epoch()}
}

// fetch is a slice that a stream is reading, several small ones in a row, or a part of a large one.
type fetch struct {
	row   fragment.Row
	slice segment.Slice
	from  origin

	private bool // see sweep.isPrivate
	shared  bool // the batches may lie in a buffer of the sweep
}

func newPrefetcher(s *Service, l *Log, memory *api.ReadMemory) *prefetcher {
	return &prefetcher{s: s, l: l, sweep: s.sweep, memory: memory, flow: s.sweep.link.NewFlow(), wake: make(chan struct{}, 1)}
}

func (p *prefetcher) close() {
	p.drop()
	p.closed = true
}

// drop forgets all slices. Requests that are in flight go on, because they may serve other readers.
func (p *prefetcher) drop() {
	p.sweep.mu.Lock()
	defer p.sweep.mu.Unlock()
	for len(p.queue) > 0 {
		p.popLocked()
	}
	p.depth = 0
	p.extents = nil
}

func (p *prefetcher) popLocked() {
	p.releasePartLocked()
	p.sweep.remove(p.queue[0])
	p.queue[0] = nil
	p.queue = p.queue[1:]
	if len(p.queue) == 0 {
		delete(p.sweep.readers, p)
	}
}

// pass forgets the slices that end before lsn.
func (p *prefetcher) pass(lsn fragment.LSN) {
	if len(p.queue) == 0 || p.queue[0].row.End() > lsn {
		return
	}
	p.sweep.mu.Lock()
	defer p.sweep.mu.Unlock()
	for len(p.queue) > 0 && p.queue[0].row.End() <= lsn {
		p.popLocked()
	}
}

// seek leaves the queue empty, or beginning with the slice that holds lsn.
func (p *prefetcher) seek(lsn fragment.LSN) {
	p.pass(lsn)
	if len(p.queue) > 0 && p.queue[0].row.First > lsn {
		p.drop()
	}
}

// slice returns the slice that holds lsn. Nothing from end on is prefetched.
// A slow reader may hold rows of objects that are collected by now: it looks them up again.
func (p *prefetcher) slice(ctx context.Context, lsn, end fragment.LSN) (f *fetch, err error) {
	err = p.s.meta.RetryStale(ctx, func() error {
		f, err = p.trySlice(ctx, lsn, end)
		return err
	})
	return f, err
}

func (p *prefetcher) trySlice(ctx context.Context, lsn, end fragment.LSN) (*fetch, error) {
	w, err := p.first(ctx, lsn, end)
	if err != nil {
		return nil, err
	}
	if f, err := p.part(ctx, w, lsn); f != nil || err != nil {
		return f, err
	}
	read, err := p.await(ctx, w)
	if err != nil {
		return nil, err
	}
	slice, err := read.Slice, read.Err
	if err == nil {
		slice, err = p.s.confirmDamage(ctx, *w.at, *w.row, slice)
	}
	if err != nil {
		p.drop()
		return nil, chains.StoreError(err, "read log %d at LSN %d", p.l.id, lsn)
	}
	f := &fetch{row: *w.row, slice: slice, from: w.origin(), private: read.private, shared: read.SharedBytes > 0}
	atOnce := w.lendable() && needsNoWait(slice)
	if atOnce {
		w = p.join(f, end)
	} else if !p.driven {
		f.unshare()
	}
	p.advance(ctx, w, end, atOnce)
	return f, nil
}

// first returns the want of the slice that holds lsn, which it makes the first of the queue.
func (p *prefetcher) first(ctx context.Context, lsn, end fragment.LSN) (*want, error) {
	p.seek(lsn)
	if len(p.queue) > 0 {
		return p.queue[0], nil
	}
	if !p.begun {
		p.begun = true
		p.begin(lsn, end)
	}
	if err := p.lookUp(ctx, lsn, end, plannedMax); err != nil {
		return nil, err
	}
	p.sweep.mu.Lock()
	gathering := !p.tailing && p.sweep.gathering(p)
	p.sweep.mu.Unlock()
	if gathering { // the index block may have ended early, and the first requests would leave this reader out
		p.extend(ctx, end, plannedMax)
	}
	return p.queue[0], nil
}

// extend looks up further slices if the queue, which must not be empty, has fewer than most. It goes on to further
// indexes until the queue has all slices that are to be prefetched.
func (p *prefetcher) extend(ctx context.Context, end fragment.LSN, most int) {
	for {
		next := p.queue[len(p.queue)-1].row.End()
		if len(p.queue) >= most || next >= end {
			return
		}
		err := p.lookUp(ctx, next, end, most) // a failure shows when that slice is needed
		if err != nil || len(p.queue) > p.depth {
			return
		}
	}
}

// lookUp fills the queue up to most with the slices from lsn on, as far as one block of an index has them.
func (p *prefetcher) lookUp(ctx context.Context, lsn, end fragment.LSN, most int) error {
	if p.closed {
		return api.ErrClosed
	}
	wanted := min(uint64(most-len(p.queue)), uint64(end-lsn)) // each slice has an entry
	at, rows, err := p.s.rows(ctx, p.l, lsn, int(wanted))
	if err != nil {
		return err
	}
	if len(rows) == 0 {
		return fmt.Errorf("%w: LSN %d of log %d is durable, but this node cannot locate it yet", api.ErrUnavailable, lsn, p.l.id)
	}
	p.extents.load(p.s, p.l, at.to, end, extentsToLoad(at, rows, p.depth))
	starts := len(p.queue) == 0
	p.tailing = (starts || p.tailing) && at.view.AtTail(rows[0]) || p.tailing && len(p.queue)+len(rows) <= tailLagMax
	p.sweep.mu.Lock()
	defer p.sweep.mu.Unlock()
	if starts {
		p.began = p.sweep.now()
		p.used = p.began
		p.short = p.isShortFrom(rows[0])
		p.read -= bytesBefore(rows[0], lsn)
		if p.eager {
			p.group = p
		} else if !p.driven {
			p.group = nil
		}
	}
	shared := false
	wants := make([]want, len(rows))
	p.queue = slices.Grow(p.queue, len(rows))
	for i := range rows {
		if i > 0 && rows[i].First >= end {
			break
		}
		stored := at.stored(rows[i])
		w := &wants[i]
		*w = want{p: p, at: &at, row: &rows[i], offset: stored.Offset, length: stored.Length}
		if n := len(p.queue); n > 0 {
			last := p.queue[n-1]
			w.seq, w.before = last.seq+1, last.before+int64(last.length)
		}
		p.queue = append(p.queue, w)
		// Readers at the tail share fragments through the cache, and must never wait for each other.
		if !p.tailing && !stored.Lost && p.sweep.add(w) {
			shared = true
		}
	}
	if starts && shared && !p.driven && !p.eager {
		p.sweep.burstOf(p).join(p.began)
	}
	return nil
}

// await returns the result of reading w, the first of the queue. Its error is that of ctx or of
// the caller's fetch gate.
func (p *prefetcher) await(ctx context.Context, w *want) (loaded, error) {
	l := p.sweep.loadOf(w)
	if l == nil {
		if batches := p.s.cfg.Cache.Row(w.epoch(), w.at.attachment, w.stored()); batches != nil {
			return loaded{SliceRead: segment.SliceRead{Slice: segment.Slice{Batches: batches}}}, nil
		}
		if err := p.memory.AwaitFetch(ctx, int(w.length)); err != nil {
			return loaded{}, err
		}
	} else if l.ready() {
		return p.sweep.resultOf(l), nil
	}
	defer p.sweep.endNeed(w)
	for {
		var done <-chan struct{}
		if l = p.sweep.need(w); l != nil {
			done = l.done
		}
		select {
		case <-done:
			return p.sweep.resultOf(l), nil
		case <-p.wake:
		case <-ctx.Done():
			return loaded{}, ctx.Err()
		}
	}
}

// advance notes that the reader has taken w, the first of the queue, and prefetches further. atOnce says that
// the reader will be done with w before it waits for anything.
func (p *prefetcher) advance(ctx context.Context, w *want, end fragment.LSN, atOnce bool) {
	sw := p.sweep
	sw.mu.Lock()
	p.end = end
	if !w.taken {
		w.taken = true
		p.read += int64(w.length)
		p.depth = p.depthAfter(w)
		p.noteLeftover(w)
	}
	// A look-up may have to load an index, so a reader that is alone looks no further than it prefetches.
	enough, most := p.depth+1, max(plannedMax, p.depth+lookUpMin)
	if p.shares {
		if !p.driven {
			most = pacedPlannedMax
		}
		enough = most - lookUpMin
	}
	if len(p.queue) < enough {
		sw.mu.Unlock()
		p.extend(ctx, end, most)
		sw.mu.Lock()
	}
	defer sw.mu.Unlock()
	p.used = sw.now()
	ahead := p.queue[1:min(len(p.queue), p.depth+1)]
	// A front end holds the slice until it asks for the next, unless it copies it at once. An embedded client owns it from now on.
	if p.driven || w.load != nil && p.memory.Borrows() && !atOnce {
		sw.markInUse(w.load)
	} else {
		p.popLocked()
	}
	for _, next := range ahead {
		if next.before-ahead[0].before >= p.s.cfg.PrefetchBytes {
			break
		}
		if next.load != nil || next.cached || p.fetchesPartOf(next) {
			continue
		}
		next.cached = p.isCached(next)
		if !next.cached && !sw.prefetch(next) {
			break
		}
	}
	p.dropLeftovers()
}

// depthAfter returns how many slices to prefetch once the reader has taken w. Beyond depthMax it grows slowly, so
// that a reader that stops early wastes little.
func (p *prefetcher) depthAfter(w *want) int {
	switch {
	case p.eager:
		return windowSlices
	case p.short && p.depth == 0:
		return lagMax
	case p.depth < depthMax || p.shares:
		return min(max(1, 4*p.depth), depthMax)
	case w.length <= tinySliceBytes && len(p.sweep.readers) == 1:
		return min(p.depth+4, loneDepthMax)
	case w.length >= largeSliceBytes || len(p.sweep.readers) <= deepReadersMax:
		return min(p.depth+4, largeDepthMax)
	}
	return max(p.depth-4, depthMax)
}

func (p *prefetcher) isCached(w *want) bool {
	return p.s.cfg.Cache.Holds(w.epoch(), w.at.attachment, w.stored())
}
