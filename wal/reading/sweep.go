package reading

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/tasks"
)

const (
	// gapBytesMax is the largest distance between two slices that one request covers.
	gapBytesMax = 256 << 10
	// A pack may have a slice of every log, so unrelated readers meet in it all the time. There a gap is also at most
	// packGapShare times the two slices, or packGapBytesMin.
	packGapShare    = 8
	packGapBytesMin = 16 << 10
	// aloneShare bounds what a reader, or the readers that share a request, may have prefetched: so
	// many times what is free. One reader alone leaves a fifth free, two leave a ninth, and there is
	// always some for the next (Choudhury and Hahne, "Dynamic queue length thresholds for
	// shared-memory packet switches", 1998).
	aloneShare = 4
	// inUseBytesMax is the memory beside the prefetch budget for slices that readers wait for or are sending.
	inUseBytesMax = 32 << 20
)

// sweep loads slices for all readers of a node. When one reader needs a slice, the same request
// fetches the nearby slices that other readers have announced. Databases call this a cooperative scan.
// sweep_wait.go decides when a request has to wait.
//
// A reader that falls behind holds only its own bytes, or else bytes that the sweep can take back: see sweep_buffer.go.
// mu guards all fields. The methods that do not take it expect the caller to hold it.
type sweep struct {
	reader   *segment.Reader
	tasks    *tasks.Group
	link     *link.Limit // of downloads; may be nil
	aheadMax int64       // of all readers
	eachMax  int64       // of one

	cacheBytes int64

	mu      sync.Mutex
	objects map[objectKey]*object
	readers map[*prefetcher]struct{} // those that have announced slices
	ahead   int64                    // bytes of slices that no reader needs yet, in memory or in flight
	inUse   int64                    // bytes of the other slices
	loading int64                    // bytes of the requests that have not ended

	requests int // that have not ended

	buffers []*buffer
	spent   int64 // bytes of buffers that belong to no load

	blocked []*want // in the order of their arrival; some may be blocked no longer
	polling bool
	polled  time.Time     // by the real clock; all other times are by sweep.now
	late    time.Duration // the real clock's lead
	turn    time.Time     // when the want that had waited longest was last served
	burst   burst
	short   burst                // of short reads
	counts  map[cohort]peerCount // as of the last poll
}

type objectKey struct {
	epoch fragment.Epoch
	id    fragment.ObjectID
}

// object is a fragment or a pack of which readers have announced slices.
type object struct {
	key    objectKey
	wants  []*want // may include dropped ones
	live   int     // the wants that are not dropped
	sorted bool    // by offset

	blocked int // wants that are blocked
	skips   int // prefetch attempts to leave out, because each one looks at all wants
}

// load is a slice that is in memory or on its way. Readers of the same log may share it.
type load struct {
	loaded // may be read once done is closed, with sweep.mu
	done   <-chan struct{}

	bytes int64
	refs  int         // its wants, plus one while it is in flight
	ahead *prefetcher // the reader whose prefetch it counts as; nil: it counts as in use

	buffer *buffer // nil: it has memory of its own

	exclusive bool // no other want may share it
}

// loaded is the result of a load.
type loaded struct {
	segment.SliceRead
	private bool // only its one reader has the bytes
}

func (l *load) ready() bool {
	select {
	case <-l.done:
		return true
	default:
		return false
	}
}

// failed reports whether the load is over, and another try might find more.
func (l *load) failed() bool { return l.ready() && (l.Err != nil || len(l.Slice.Damage) > 0) }

// Prefetched is how many bytes all readers have fetched ahead.
func (s *Service) Prefetched() int64 {
	s.sweep.mu.Lock()
	defer s.sweep.mu.Unlock()
	return s.sweep.ahead
}

// add announces a slice. It reports whether a reader of another log has announced the object before.
func (sw *sweep) add(w *want) (shared bool) {
	key := objectKey{w.epoch(), w.row.Object()}
	o := sw.objects[key]
	if o == nil {
		o = &object{key: key}
		sw.objects[key] = o
	}
	if len(o.wants) > 2*o.live+8 {
		o.tidy()
	}
	if n := len(o.wants); n > 0 {
		shared = o.wants[n-1].p.l != w.p.l
	}
	w.object = o
	o.wants = append(o.wants, w)
	o.sorted = false
	o.live++
	sw.readers[w.p] = struct{}{}
	return shared
}

func (sw *sweep) remove(w *want) {
	sw.unload(w)
	if o := w.object; o != nil {
		w.object = nil
		o.live--
		if o.live == 0 {
			delete(sw.objects, o.key)
		}
	}
}

// tidy removes the dropped wants, and sorts the others.
func (o *object) tidy() {
	if len(o.wants) > o.live {
		o.wants = slices.DeleteFunc(o.wants, func(w *want) bool { return w.object == nil })
	}
	if !o.sorted {
		slices.SortFunc(o.wants, func(a, b *want) int { return cmp.Compare(a.offset, b.offset) })
		o.sorted = true
	}
}

func (sw *sweep) loadOf(w *want) *load {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	return w.load
}

// resultOf returns the result of a load that is ready.
func (sw *sweep) resultOf(l *load) loaded {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	return l.loaded
}

// attach gives w a load, and wakes its reader if that is blocked.
func (sw *sweep) attach(w *want, l *load) {
	w.load = l
	l.refs++
	if w.blocked != nil {
		w.unblock()
		select {
		case w.p.wake <- struct{}{}:
		default:
		}
	}
}

func (sw *sweep) unload(w *want) {
	if w.load != nil {
		sw.release(w.load)
		w.load = nil
	}
}

func (sw *sweep) release(l *load) {
	l.refs--
	if l.refs == 0 {
		sw.markInUse(l)
		sw.inUse -= l.bytes
		sw.leaveBuffer(l)
	}
}

// markInUse takes a load, which may be nil, out of the prefetch budget.
func (sw *sweep) markInUse(l *load) {
	if l != nil && l.ahead != nil {
		l.ahead.ahead -= l.bytes
		sw.ahead -= l.bytes
		sw.inUse += l.bytes
		l.ahead = nil
	}
}

// request is the slices that one request to the store would fetch.
type request struct {
	wants []*want // by offset
	bytes int64   // that it would fetch

	// Sums over the readers, of their slices before this object.
	backlog int64
	loaded  int64 // the part of backlog that is counted in sweep.ahead
	far     bool  // a reader is too far behind to take its slice
}

// far reports whether w's reader has too much to read before w for w to be loaded.
func (sw *sweep) far(w *want) bool {
	if w.p.eager { // it has announced no more than it takes at once
		return false
	}
	return w.lag() >= lagMax || w.backlog() >= sw.eachMax+int64(w.p.queue[0].length)
}

// keepsUp reports whether w's reader is likely to use w soon.
func (sw *sweep) keepsUp(w *want, now time.Time) bool {
	return !sw.far(w) && now.Sub(w.p.used) <= idleAfter
}

// requestFor returns the request for w and those of the nearby wants that include accepts.
func (sw *sweep) requestFor(w *want, include func(*want) bool) request {
	r := request{wants: []*want{w}}
	if o := w.object; o != nil && o.live > 1 {
		o.tidy()
		r.wants = r.wants[:0]
		for _, x := range o.wants {
			if x.load != nil {
				continue
			}
			duplicate := x.offset == w.offset && !x.needed // w's slice, for a reader that does not wait for it yet
			if x != w && (duplicate || !include(x)) {
				continue
			}
			if n := len(r.wants); n > 0 {
				last := r.wants[n-1]
				if !last.near(x) {
					if x.offset > w.offset {
						break
					}
					r.wants = r.wants[:0]
				}
				// Of several readers of one log, the nearest gets the slice. The others find it in the cache.
				if x.offset == last.offset && x.offset != w.offset && !(x.needed && last.needed) {
					if x.needed || !last.needed && x.lag() < last.lag() {
						r.wants[n-1] = x
					}
					continue
				}
			}
			r.wants = append(r.wants, x)
		}
		if inPack := !w.row.Job.IsZero(); inPack {
			r.wants = sw.trimPremature(r.wants, w)
		}
	}
	for _, x := range r.wants {
		r.backlog += x.backlog()
		r.loaded += x.p.ahead
		r.far = r.far || x != w && sw.far(x)
	}
	last := r.wants[len(r.wants)-1]
	r.bytes = int64(last.offset + last.length - r.wants[0].offset)
	if w.object != nil && r.bytes < fragment.FragmentBytes/2 && sw.reader.ReadsWhole(w.epoch(), *w.row, r.bytes) {
		r.bytes = fragment.FragmentBytes
	}
	return r
}

// trimPremature shortens the request for w, in a pack, so that it reaches no further for the sake of premature slices.
// It keeps those that lie in a gap which it fetches anyway.
//
// A pack is sorted by log, so one log's first slice lies beside another's last. If requests took those along, memory
// would fill with slices that are used last, and each slice that is needed now would wait for an overdraft.
// Fragments need no such care, because their slices were written at one time.
func (sw *sweep) trimPremature(wants []*want, w *want) []*want {
	var from, to int
	for i, x := range wants {
		if x != w && sw.premature(x) {
			continue
		}
		if to == 0 || !wants[to-1].near(x) {
			if x.offset > w.offset {
				break
			}
			from = i
		}
		to = i + 1
	}
	return wants[from:to]
}

// premature reports whether w lies beyond its reader's even share of the prefetch budget, and behind a large slice
// that is neither in memory nor on its way. Small slices do not count, or a thousand logs would each send tiny requests.
func (sw *sweep) premature(w *want) bool {
	share := sw.aheadMax / int64(len(sw.readers))
	if w.backlog()+int64(w.length) <= share {
		return false
	}
	return slices.ContainsFunc(w.p.queue[:w.lag()], func(earlier *want) bool {
		missing := earlier.load == nil && !earlier.cached
		return missing && earlier.length >= gapBytesMax
	})
}

// fitsAhead reports whether the prefetch budget has room for a request. It must also have room for
// the earlier slices of the other readers, or it could fill up with slices that no reader can use yet.
func (sw *sweep) fitsAhead(r request) bool {
	n := r.bytes
	if len(r.wants) > 1 {
		n += max(r.backlog-r.loaded, 0)
	}
	free := sw.aheadMax - sw.ahead - n
	// Half of inUseBytesMax is left to slices that readers are waiting for.
	return !r.far && free >= 0 && (r.loaded+n)/aloneShare <= free && sw.ahead+sw.inUse+n <= sw.aheadMax+inUseBytesMax/2
}

// startAhead starts a request for w that fits the prefetch budget, if there is one. The request
// must serve all peers of w's reader. It serves other readers too if there is room.
func (sw *sweep) startAhead(w *want) bool {
	strangers, now := false, sw.now()
	r := sw.requestFor(w, func(x *want) bool {
		if peers(w.p, x.p) {
			return true
		}
		strangers = true
		return x.needed || sw.keepsUp(x, now)
	})
	if !sw.fitsAhead(r) && strangers {
		r = sw.requestFor(w, func(x *want) bool { return peers(w.p, x.p) })
	}
	if !sw.fitsAhead(r) {
		return false
	}
	sw.start(w, r)
	return true
}

// prefetch starts to load a slice that is not needed yet, and reports whether it did.
func (sw *sweep) prefetch(w *want) bool {
	o := w.object
	switch {
	case sw.loading > 2*sw.link.Bytes()+fragment.FragmentBytes:
		return false // the link has enough to do, and a request cannot be taken back if its reader leaves
	case o == nil:
		return sw.startAhead(w)
	case o.blocked > 0 || sw.gathering(w.p):
		return false
	case o.skips > 0:
		o.skips--
		return false
	case sw.startAhead(w):
		return true
	}
	o.skips = o.live / 4
	return false
}

// start sends a request on behalf of w.
func (sw *sweep) start(w *want, r request) {
	done := make(chan struct{})
	loads := make([]*load, 0, len(r.wants)+1)
	reads := make([]*segment.SliceRead, 0, len(r.wants))
	newLoad := func(x *want, bytes int64) *load {
		l := &load{done: done, bytes: bytes, refs: 1}
		switch {
		case !x.needed:
			l.ahead = x.p
			x.p.ahead += bytes
			sw.ahead += bytes
		case x.object == nil: // readers at the tail all hold the same few fragments
			l.bytes = 0
		default:
			sw.inUse += bytes
		}
		loads = append(loads, l)
		return l
	}
	shared := slices.ContainsFunc(r.wants, func(x *want) bool { return x.p != w.p })
	gaps := r.bytes
	for i, x := range r.wants {
		if i == 0 || x.offset != r.wants[i-1].offset {
			l := newLoad(x, int64(x.length))
			l.Stay, l.Row = x.at.attachment, x.stored()
			l.MayShare = x.lendable()
			reads = append(reads, &l.SliceRead)
			gaps -= int64(x.length)
		}
		sw.attach(x, loads[len(loads)-1])
		x.p.shares = x.p.shares || shared
		if x.needed && !x.p.driven && !w.p.driven {
			x.p.group = w.p.group // it has caught up
		}
	}
	newLoad(w, gaps) // counts the bytes between the slices while the request is in flight

	at, alone := w.at, w.object == nil
	exclusive := sw.isPrivate(r)
	loads[0].exclusive = exclusive
	w.p.bypasses = w.p.bypasses || exclusive
	sw.loading += r.bytes
	sw.requests++
	sw.reclaim()
	go func() {
		ctx, reader := sw.tasks.Context(), sw.reader.InFlow(w.p.flow)
		switch x := reads[0]; {
		case alone:
			x.Slice, x.Err = reader.SliceIn(ctx, at.view.View, x.Stay, x.Row)
		case exclusive:
			loads[0].private = reader.ReadPrivate(ctx, at.view.Chain.Epoch, x)
		default:
			reader.ReadSlices(ctx, at.view.Chain.Epoch, reads)
		}
		sw.mu.Lock()
		defer sw.mu.Unlock()
		sw.loading -= r.bytes
		sw.requests--
		sw.addBuffer(loads)
		for _, l := range loads {
			if l.Err != nil && ctx.Err() != nil {
				l.Err = segment.ErrClosed
			}
			sw.release(l)
		}
		sw.reclaim()
		close(done)
	}()
}
