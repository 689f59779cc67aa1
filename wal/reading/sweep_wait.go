package reading

import (
	"cmp"
	"slices"
	"time"
)

// A reader that needs a slice may wait for three things, each for a bounded time: for further
// readers that are just starting, for peers that have fallen behind, and for memory.
const (
	// pollEvery is how often blocked readers are looked at again. Doing so for each slice that any
	// reader takes would cost more than the delay does.
	pollEvery = 2 * time.Millisecond

	// lateMax is how much of the time between two polls counts: see sweep.now.
	lateMax = 4 * pollEvery

	// Once gatherJoins readers of shared objects have started in a burst, they wait until no more
	// come, for at most gatherMax. Otherwise each wave would read all objects again. A burst ends with a
	// pause of gatherPause plus gatherEach for each of its readers, and at most of gatherPauseMax.
	gatherJoins    = 4
	gatherMax      = 2 * time.Second
	gatherPause    = 25 * time.Millisecond
	gatherEach     = time.Millisecond
	gatherPauseMax = 100 * time.Millisecond
	// A service that reads a log for each request starts short reads without end. So their burst is also over
	// once they have taken longer to start than shortPause plus shortEach for each.
	shortPause = 10 * time.Millisecond
	shortEach  = 4 * time.Millisecond

	// peersWithin is how close the starts of two readers must be for one to wait for the other.
	peersWithin = 5 * time.Second

	// A reader waits for peers for patience, plus patienceEach for each peer that is still reading.
	// While many are, the wait costs the node no throughput, and a peer may only be waiting for its turn
	// at the processor or the connection. Each one that is left behind may cost a request per object.
	patience     = 100 * time.Millisecond
	patienceEach = 5 * time.Millisecond
	// If at most fewReaders wait, they go on by themselves after fewWaitMax.
	fewReaders = 2
	fewWaitMax = 250 * time.Millisecond

	// smallBytes is the size up to which a request never waits for memory.
	smallBytes = 64 << 10
	// idleAfter is the time after which the slices of a reader that does nothing may be dropped.
	idleAfter = time.Second
	// overdraftDelay is the further wait, for each MiB that is in memory beyond the limit, before one
	// more request exceeds it.
	overdraftDelay = 4 * time.Millisecond
)

// block is the state of a want that is needed, but whose request has not started.
type block struct {
	since time.Time
	tried bool // in this poll, as a part of another want's request

	// Set once the reader waits for its peers. They must then catch up by half, so that a slow peer
	// cannot set the pace by making room for one slice at a time.
	lagging time.Time
	far     bool      // the reason is a peer's distance, not the memory that the peers hold
	goal    int64     // for the peers' backlog
	spent   float64   // the share of its patience, which changes with the peers that are reading
	checked time.Time // when spent was last raised
	over    bool      // the reader has waited enough
}

func (w *want) unblock() {
	if w.blocked != nil {
		w.blocked = nil
		w.object.blocked--
	}
}

// peers reports whether two readers keep pace with each other. Such readers began at about the same
// time and have not been separated since, or the same front end drives them.
func peers(a, b *prefetcher) bool {
	return a.group == b.group && (a.driven || a.began.Sub(b.began).Abs() < peersWithin)
}

// peerCount says what the peers of a reader are doing, whatever objects they have announced. If
// fragments are small, each holds only a few of the logs.
type peerCount struct {
	blocked int
	reading int // neither blocked nor idle
}

// cohort is readers that have about the same peers.
type cohort struct {
	group any
	began int64 // in seconds
}

// countPeers looks at all readers, so it does that only once for each cohort and poll.
func (sw *sweep) countPeers(p *prefetcher, now time.Time) peerCount {
	key := cohort{p.group, p.began.Unix()}
	count, known := sw.counts[key]
	if known {
		return count
	}
	for other := range sw.readers {
		switch {
		case !peers(p, other):
		case other.queue[0].blocked != nil:
			count.blocked++
		case other.queue[0].needed || now.Sub(other.used) <= idleAfter:
			count.reading++
		}
	}
	sw.counts[key] = count
	return count
}

// now is the clock of all waits. It leaves out the time by which polls are late, so that readers do not
// seem slow when the node itself gets no processor.
func (sw *sweep) now() time.Time {
	now := time.Now()
	if latest := sw.polled.Add(lateMax); sw.polling && now.After(latest) {
		now = latest
	}
	return now.Add(-sw.late)
}

// burst is readers that start one soon after another, each with an object that a reader of another log has announced.
type burst struct {
	joins       int
	first, last time.Time
	short       bool // its reads are
}

func (sw *sweep) burstOf(p *prefetcher) *burst {
	if p.short {
		return &sw.short
	}
	return &sw.burst
}

func (b *burst) over(now time.Time) bool {
	steady := b.short && now.Sub(b.first) >= shortPause+time.Duration(b.joins)*shortEach
	return steady || now.Sub(b.last) >= min(gatherPause+time.Duration(b.joins)*gatherEach, gatherPauseMax)
}

func (b *burst) join(now time.Time) {
	if b.over(now) {
		*b = burst{first: now, short: b.short}
	}
	b.joins, b.last = b.joins+1, now
}

// gathering reports whether p is to wait for further readers. For its first slice, which may be all
// that it wants, it waits only in proportion to the size of the burst.
func (sw *sweep) gathering(p *prefetcher) bool {
	b := sw.burstOf(p)
	if p.driven || p.eager || b.joins < gatherJoins {
		return false
	}
	now := sw.now()
	if b.over(now) || now.Sub(b.first) >= gatherMax || b.first.Sub(p.began) > gatherPauseMax {
		return false
	}
	return p.depth > 0 || now.Sub(p.began) < gatherPause+time.Duration(b.joins)*gatherEach
}

// need returns the load of a slice that its reader waits for. If it returns nil, the sweep wakes
// the reader once there is one. endNeed must follow.
func (sw *sweep) need(w *want) *load {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	w.needed = true
	switch {
	case w.load != nil || w.blocked != nil:
	case w.object == nil:
		sw.start(w, sw.requestFor(w, nil))
	default:
		w.blocked = &block{since: sw.now()}
		w.object.blocked++
		if w.object.blocked == 1 && sw.tryStart(w, false) {
			break
		}
		sw.blocked = append(sw.blocked, w)
		if !sw.polling {
			sw.polling = true
			sw.polled = time.Now()
			time.AfterFunc(pollEvery, sw.poll)
		}
	}
	return w.load
}

func (sw *sweep) endNeed(w *want) {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	w.needed = false
	w.unblock()
}

// poll tries the blocked wants again, in the order in which their slices were written.
func (sw *sweep) poll() {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	sw.late += max(time.Since(sw.polled)-lateMax, 0)
	sw.polled = time.Now()
	sw.blocked = slices.DeleteFunc(sw.blocked, func(w *want) bool { return w.blocked == nil })
	sw.polling = len(sw.blocked) > 0
	if !sw.polling {
		return
	}
	time.AfterFunc(pollEvery, sw.poll)
	clear(sw.counts)

	// The first want of each object stands for the others, as far as one request serves them.
	var objects []*object
	byObject := make(map[*object][]*want)
	for _, w := range sw.blocked {
		w.blocked.tried = false
		if byObject[w.object] == nil {
			objects = append(objects, w.object)
		}
		byObject[w.object] = append(byObject[w.object], w)
	}
	slices.SortStableFunc(objects, func(a, b *object) int { return cmp.Compare(byObject[a][0].row.TimeMin, byObject[b][0].row.TimeMin) })
	longest := sw.blocked[0]
	for _, o := range objects {
		for _, w := range byObject[o] {
			if w.blocked != nil && !w.blocked.tried {
				sw.tryStart(w, false)
			}
		}
	}
	// Readers that are slow or stalled may hold all the memory. The others still advance, but more
	// slowly the further the limit is exceeded.
	now := sw.now()
	wait := patience + time.Duration(max(-sw.free(), 0)>>20)*overdraftDelay
	if b := longest.blocked; b != nil && (min(now.Sub(b.since), now.Sub(sw.turn)) < wait || !sw.tryStart(longest, true)) {
		return
	}
	sw.turn = now
}

// free is what is left for slices that readers wait for. It may be negative.
func (sw *sweep) free() int64 { return sw.aheadMax + inUseBytesMax - sw.ahead - sw.inUse }

// tryStart starts the request for a blocked want unless that has to wait longer. With overdraw it
// does not wait for memory.
func (sw *sweep) tryStart(w *want, overdraw bool) bool {
	for _, x := range w.object.wants {
		if l := x.load; l != nil && !l.exclusive && x.offset == w.offset && l.Stay == w.at.attachment && l.Row == w.stored() && !l.failed() {
			sw.markInUse(l)
			sw.attach(w, l)
			return true
		}
	}
	if sw.gathering(w.p) {
		for _, x := range w.object.wants {
			if x.blocked != nil && sw.gathering(x.p) {
				x.blocked.tried = true
			}
		}
		return false
	}
	if w.blocked.lagging.IsZero() && sw.startAhead(w) {
		return true
	}
	// A front end that drives many readers may have set some aside. It never waits for those.
	now := sw.now()
	include := func(x *want) bool {
		return x.needed || peers(w.p, x.p) && (!w.p.driven && !w.blocked.over || sw.keepsUp(x, now))
	}
	r := sw.requestFor(w, include)
	if !w.p.driven && !w.blocked.over {
		if sw.awaitsPeers(w, r) {
			r.markTried(w)
			return false
		}
		if w.blocked.over {
			r = sw.requestFor(w, include)
		}
	}
	if r.bytes > max(sw.free(), smallBytes) {
		if !overdraw {
			r.markTried(w)
			return false
		}
		sw.dropIdle()
		if r.bytes > sw.free() {
			r = sw.requestFor(w, func(x *want) bool { return include(x) && x.lag() == 0 })
		}
	}
	sw.start(w, r)
	return true
}

// markTried keeps this poll from trying the same request for each of w's peers.
func (r request) markTried(w *want) {
	for _, x := range r.wants {
		if x.blocked != nil && peers(w.p, x.p) {
			x.blocked.tried = true
		}
	}
}

// awaitsPeers reports whether w is to wait for the other readers of r to catch up. If it has waited
// enough, the readers that are behind cease to be its peers. They remain peers of each other.
func (sw *sweep) awaitsPeers(w *want, r request) bool {
	b, now := w.blocked, sw.now()
	room := !r.far && (r.backlog <= r.bytes || sw.fitsAhead(r))
	if b.lagging.IsZero() {
		if room {
			return false
		}
		*b = block{since: b.since, lagging: now, checked: now, far: r.far, goal: max(r.backlog/2, r.bytes)}
	}
	var front, behind []*want
	for _, x := range r.wants {
		switch {
		case x.lag() == 0:
			front = append(front, x)
		case b.far && x.lag() <= lagMax/2 && x.backlog() <= sw.eachMax/2:
		default:
			behind = append(behind, x)
		}
	}
	if b.far && len(behind) == 0 && !room { // the distance is made up, and now memory is short
		b.lagging = time.Time{}
		return true
	}
	caughtUp := len(behind) == 0 || !b.far && r.backlog <= b.goal
	if room && caughtUp {
		return false
	}
	count := sw.countPeers(w.p, now)
	b.spent += float64(now.Sub(b.checked)) / float64(patience+time.Duration(count.reading)*patienceEach)
	b.checked = now
	switch {
	case count.blocked <= fewReaders && now.Sub(b.lagging) >= fewWaitMax:
		behind = front
	case b.spent < 1:
		return true
	}
	for _, x := range behind {
		x.p.group = b // any value that no other reader has
	}
	b.over = true
	return false
}

// dropIdle frees the slices of readers that have done nothing for a while. They stay announced.
func (sw *sweep) dropIdle() {
	now := sw.now()
	for _, o := range sw.objects {
		for _, w := range o.wants {
			if w.load == nil {
				continue
			}
			idle := !w.p.queue[0].needed && now.Sub(w.p.used) > idleAfter
			beingSent := w.taken && !w.p.driven // such a slice would stay in memory anyway
			if idle && !beingSent {
				sw.unload(w)
			}
		}
	}
}
