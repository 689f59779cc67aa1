package reading

import (
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

// A reader may stall or leave after any page, and then go on in the same stream or in another one. Two things keep that
// from costing requests. All that a stream has fetched is in the node's cache, and so is what its requests bring after it
// has left. And because a busy cache may lose that, a stream that resumes a round reads ahead less than it has delivered.

const (
	// groupBytesMin is what a stream fetches at a time if it may not read ahead.
	groupBytesMin = 256 << 10
	// aheadBytesMin is how far a stream reads ahead until it has had to wait.
	aheadBytesMin = 4 << 20
	// aheadGroups is into how many groups a stream divides what it reads ahead.
	aheadGroups = 4
	// slowGroup is the time to read a group from which a smaller one still hides the bucket's latency.
	slowGroup = 500 * time.Millisecond
	// rowBytes is about the memory that a row takes in a group, besides its slice.
	rowBytes = 256
)

// group is consecutive parts of a round whose slices are fetched together, with one request for the nearby slices of an object.
type group struct {
	parts []*logPart // those that are not read yet
	bytes int64
	wide  bool          // see prefixScan
	done  chan struct{} // closed once the parts have their slices and ends; nil until the group is started

	reserved int64 // its part of prefixMemory, from its start on
}

func (g *group) ready() bool {
	select {
	case <-g.done:
		return true
	default:
		return false
	}
}

// loader fetches the groups of a stream ahead of it, within the node's prefetch budget. It reads further ahead only
// while the stream waits for it, so a slow reader holds little. Not safe for concurrent use.
type loader struct {
	s        *Service
	flow     uint64 // its requests share the link as one
	requests *semaphore.Weighted
	admitted admission

	run    *loadRun // nil if no group is started
	groups []*group // only the last may not be started
	bytes  int64    // of the started groups; they count in sweep.ahead
	ahead  int64    // how many it aims at
	window int64    // bytes that are reserved for the scan's window

	resumes   bool  // an earlier scan, perhaps of another stream, has begun the round
	delivered int64 // bytes of the groups that the reader has used up since the last drop

	arrived time.Time     // when the reader got the first group
	waited  time.Duration // for that
}

// loadRun has the contexts of a loader's groups, until it drops them.
type loadRun struct {
	wanted   context.Context // no request starts after its end
	unwant   context.CancelFunc
	inFlight context.Context // of the requests that have started
	abort    context.CancelFunc
}

func newLoader(s *Service) loader {
	return loader{s: s, flow: s.sweep.link.NewFlow(), requests: semaphore.NewWeighted(loneDepthMax), ahead: aheadBytesMin}
}

// begin prepares the loader for a new scan. The stream knows the next LSNs of so many logs. Errors: *api.BusyError.
func (l *loader) begin(scan *prefixScan, resumes bool, knownLogs int) error {
	l.resumes = resumes
	openLogs := 0
	for _, c := range scan.chains {
		openLogs += len(c.open)
	}
	return l.s.prefixMemory.admitLogs(&l.admitted, max(knownLogs, len(scan.logs), openLogs))
}

// drop forgets all groups and the window. The requests that are under way get some time to complete into the cache, and their groups count
// until then.
func (l *loader) drop() {
	var loading []*group
	for _, g := range l.groups {
		switch {
		case g.ready():
			l.s.freeGroup(g)
		case g.done != nil:
			loading = append(loading, g)
		}
	}
	switch {
	case len(loading) > 0:
		l.run.unwant()
		go l.s.freeWhenLoaded(loading, l.run.abort)
	case l.run != nil:
		l.run.abort()
	}
	l.keepWindow(0)
	l.s.prefixMemory.endScan(&l.admitted)
	l.run = nil
	l.groups = nil
	l.bytes = 0
	l.ahead = aheadBytesMin
	l.delivered = 0
}

func (s *Service) freeWhenLoaded(groups []*group, abort context.CancelFunc) {
	defer abort()
	defer time.AfterFunc(releaseAfter, abort).Stop()
	for _, g := range groups {
		<-g.done
		s.freeGroup(g)
	}
}

func (s *Service) freeGroup(g *group) {
	s.sweep.countAhead(-g.bytes)
	s.prefixMemory.release(g.reserved)
}

func (sw *sweep) countAhead(bytes int64) {
	sw.mu.Lock()
	defer sw.mu.Unlock()
	sw.ahead += bytes
}

// nextWindow returns how many of the wanted blocks the scan's next window may have.
func (l *loader) nextWindow(wanted int) (blocks int) {
	l.keepWindow(0)
	blocks, l.window = l.s.prefixMemory.reserveWindow(wanted)
	return blocks
}

// keepWindow notes that the window has turned out to take so many runs.
func (l *loader) keepWindow(runs int) {
	l.window = l.s.prefixMemory.shrinkWindow(l.window, int64(runs)*runBytes)
}

// nextBytes returns the size of the next group, or 0 if the loader has enough.
func (l *loader) nextBytes() int64 {
	sw := l.s.sweep
	sw.mu.Lock()
	defer sw.mu.Unlock()
	ahead := min(l.ahead, sw.eachMax)
	share := (sw.aheadMax - sw.ahead + l.bytes) / (aloneShare + 1) * aloneShare
	ahead = min(ahead, share)
	if l.resumes {
		ahead = min(ahead, l.delivered/4*3)
	}
	size := max(ahead/aheadGroups, groupBytesMin)
	if len(l.groups) > 0 && l.bytes+size/2 > ahead {
		return 0
	}
	return size
}

// wouldWait reports whether first has to wait for slices.
func (l *loader) wouldWait() bool {
	i := slices.IndexFunc(l.groups, func(g *group) bool { return len(g.parts) > 0 })
	return i >= 0 && !l.groups[i].ready()
}

// first returns the next part once it is loaded, or nil at the end of the round. plan returns the next group of about so
// many bytes, or nil at the end.
func (l *loader) first(ctx context.Context, plan func(context.Context, int64) (*group, error)) (*logPart, error) {
	if len(l.groups) > 0 && len(l.groups[0].parts) > 0 && l.groups[0].ready() {
		return l.groups[0].parts[0], nil
	}
	if len(l.groups) > 0 && len(l.groups[0].parts) == 0 {
		l.finishGroup()
	}
	began := time.Now()
	if err := l.fill(ctx, plan); err != nil || len(l.groups) == 0 {
		return nil, err
	}
	select {
	case <-l.groups[0].done:
		l.arrived = time.Now()
		l.waited = l.arrived.Sub(began)
		return l.groups[0].parts[0], nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// finishGroup frees the first group, which the reader has used up.
func (l *loader) finishGroup() {
	g := l.groups[0]
	l.groups[0] = nil
	l.groups = l.groups[1:]
	l.bytes -= g.bytes
	l.delivered += g.bytes
	l.s.freeGroup(g)
	l.adapt()
}

// fill plans and starts groups until the loader has enough.
func (l *loader) fill(ctx context.Context, plan func(context.Context, int64) (*group, error)) error {
	for {
		if n := len(l.groups); n > 0 && l.groups[n-1].done == nil {
			g := l.groups[n-1]
			if reserved, err := l.reserve(ctx, g); !reserved {
				return err
			}
			l.start(g)
		}
		size := l.nextBytes()
		if size == 0 {
			return nil
		}
		g, err := plan(ctx, size)
		if err != nil || g == nil {
			return err
		}
		l.groups = append(l.groups, g)
	}
}

// reserve takes the memory for a group. It waits only for the first, when the loader holds no other, so streams never wait for
// each other in a circle.
func (l *loader) reserve(ctx context.Context, g *group) (reserved bool, err error) {
	memory := l.s.prefixMemory
	g.reserved = memory.costOf(g)
	if g.reserved == 0 {
		return true, nil
	}
	if err := memory.admitPages(&l.admitted); err != nil {
		return false, err
	}
	if reserved = memory.free.TryAcquire(g.reserved); reserved || g != l.groups[0] {
		return reserved, nil
	}
	err = memory.await(ctx, g.reserved)
	return err == nil, err
}

// adapt is called when the reader has used up a group.
func (l *loader) adapt() {
	switch reading := time.Since(l.arrived); {
	case reading > slowGroup:
		l.ahead = max(l.ahead/2, aheadBytesMin)
	case l.waited > reading:
		l.ahead = min(l.ahead*aheadGroups, l.s.sweep.eachMax)
	}
}

// pop removes the part that first has returned. Its group counts until the next call of first.
func (l *loader) pop() {
	g := l.groups[0]
	g.parts[0] = nil
	g.parts = g.parts[1:]
}

func (l *loader) start(g *group) {
	if l.run == nil {
		l.run = &loadRun{}
		l.run.inFlight, l.run.abort = context.WithCancel(l.s.tasks.Context())
		l.run.wanted, l.run.unwant = context.WithCancel(l.run.inFlight)
	}
	l.bytes += g.bytes
	l.s.sweep.countAhead(g.bytes)
	run := l.run
	g.done = make(chan struct{})
	go func() {
		defer close(g.done)
		var loads sync.WaitGroup
		defer loads.Wait()
		if l.s.usesTransactions() {
			loads.Go(func() { l.s.loadEnds(run.wanted, g.parts) })
		}
		reader := l.s.reader.InFlow(l.flow)
		for _, r := range requestsFor(g.parts) {
			if l.requests.Acquire(run.wanted, 1) != nil {
				return
			}
			loads.Go(func() {
				defer l.requests.Release(1)
				reader.ScanSlices(run.inFlight, r.epoch, r.reads, g.wide)
			})
		}
	}()
}

// loadEnds looks up the transactions of the parts' logs. openPart tries again where that has failed.
func (s *Service) loadEnds(ctx context.Context, parts []*logPart) {
	var lookUps errgroup.Group
	lookUps.SetLimit(statesAtOnce)
	for _, p := range parts {
		lookUps.Go(func() error { return s.loadEnd(ctx, p) })
	}
	_ = lookUps.Wait() // see above
}
