package reading

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

const (
	// groupBytesMin is what a stream may fetch even if the prefetch budget is used up.
	groupBytesMin = 256 << 10
	// aheadBytesMin is how far a stream reads ahead until it has had to wait.
	aheadBytesMin = 4 << 20
	// aheadGroups is into how many groups a stream divides what it reads ahead.
	aheadGroups = 4
	// slowGroup is the time to read a group from which a smaller one still hides the bucket's latency.
	slowGroup = 500 * time.Millisecond
	// rowBytes is about the memory that a row takes in a group, besides its slice.
	rowBytes = 256
	// requestBytesMax bounds a request for several slices, so that a large group is fetched in parallel.
	requestBytesMax = 1 << 20
)

// group is consecutive parts of a round whose slices are fetched together, with one request for the nearby slices of an object.
type group struct {
	parts []*logPart // those that are not read yet
	bytes int64
	wide  bool          // see prefixScan
	done  chan struct{} // closed once the parts have their slices and ends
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

	ctx    context.Context // of the requests; nil if there are no groups
	cancel context.CancelFunc
	groups []*group
	bytes  int64 // of groups; they count in sweep.ahead
	ahead  int64 // how many it aims at

	arrived time.Time     // when the reader got the first group
	waited  time.Duration // for that
}

func newLoader(s *Service) loader {
	return loader{s: s, flow: s.sweep.link.NewFlow(), requests: semaphore.NewWeighted(loneDepthMax), ahead: aheadBytesMin}
}

// drop forgets all groups, and ends their requests.
func (l *loader) drop() {
	if l.ctx != nil {
		l.cancel()
		l.count(-l.bytes)
	}
	l.ctx = nil
	l.groups = nil
	l.ahead = aheadBytesMin
}

func (l *loader) count(bytes int64) {
	sw := l.s.sweep
	sw.mu.Lock()
	defer sw.mu.Unlock()
	sw.ahead += bytes
	l.bytes += bytes
}

// nextBytes returns the size of the next group, or 0 if the loader has enough.
func (l *loader) nextBytes() int64 {
	sw := l.s.sweep
	sw.mu.Lock()
	defer sw.mu.Unlock()
	ahead := min(l.ahead, sw.eachMax)
	share := (sw.aheadMax - sw.ahead + l.bytes) / (aloneShare + 1) * aloneShare
	ahead = min(ahead, share)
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
		l.count(-l.groups[0].bytes)
		l.groups[0] = nil
		l.groups = l.groups[1:]
		l.adapt()
	}
	began := time.Now()
	for size := l.nextBytes(); size > 0; size = l.nextBytes() {
		g, err := plan(ctx, size)
		if err != nil {
			return nil, err
		}
		if g == nil {
			break
		}
		l.start(g)
	}
	if len(l.groups) == 0 {
		return nil, nil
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
	if l.ctx == nil {
		l.ctx, l.cancel = context.WithCancel(l.s.tasks.Context())
	}
	l.groups = append(l.groups, g)
	l.count(g.bytes)
	ctx := l.ctx
	g.done = make(chan struct{})
	go func() {
		defer close(g.done)
		var loads sync.WaitGroup
		defer loads.Wait()
		if l.s.usesTransactions() {
			loads.Go(func() { l.s.loadEnds(ctx, g.parts) })
		}
		reader := l.s.reader.InFlow(l.flow)
		read := reader.ReadSlices
		if g.wide {
			read = reader.ScanSlices
		}
		for _, r := range requestsFor(g.parts) {
			if l.requests.Acquire(ctx, 1) != nil {
				return
			}
			loads.Go(func() {
				defer l.requests.Release(1)
				read(ctx, r.epoch, r.reads)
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

// rangeRequest is slices of one object, by offset.
type rangeRequest struct {
	epoch fragment.Epoch
	reads []*segment.SliceRead
}

// requestsFor returns the requests for the slices of some parts.
func requestsFor(parts []*logPart) (requests []rangeRequest) {
	var objects []objectKey // in the order of their first use
	byObject := make(map[objectKey][]*segment.SliceRead)
	for _, p := range parts {
		for i := range p.slices {
			x := &p.slices[i]
			key := objectKey{x.chain.view.Chain.Epoch, x.Row.Object()}
			if byObject[key] == nil {
				objects = append(objects, key)
			}
			byObject[key] = append(byObject[key], &x.SliceRead)
		}
	}
	for _, key := range objects {
		reads := byObject[key]
		slices.SortFunc(reads, func(a, b *segment.SliceRead) int { return cmp.Compare(a.Row.Offset, b.Row.Offset) })
		for len(reads) > 0 {
			n := 1
			for n < len(reads) && joins(reads[0].Row, reads[n-1].Row, reads[n].Row) {
				n++
			}
			requests = append(requests, rangeRequest{key.epoch, reads[:n]})
			reads = reads[n:]
		}
	}
	return requests
}

// joins reports whether a request for the slices from first to last should also fetch a later one.
func joins(first, last, later fragment.Row) bool {
	gap := int64(later.Offset) - int64(last.Offset+last.Length)
	return gap <= packGapBytesMin && later.Offset+later.Length-first.Offset <= requestBytesMax
}
