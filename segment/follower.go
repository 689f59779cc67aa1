package segment

import (
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// FollowerOptions has the callbacks of a Follower. They are called in order, and must not block or call the Follower.
// Each may be nil.
type FollowerOptions struct {
	// Durable is called when logs are known to be durable up to the given ends.
	Durable func(ends []fragment.End)
	// Reset is called when ends may have advanced without a call of Durable.
	Reset func()
	// Closed, if set, is called after Durable for a log that takes no entries from end on.
	Closed func(log fragment.LogID, end fragment.LSN)
	// Txns, if set, is called before Durable with the transactions of a log.
	Txns func(log fragment.LogID, s *fragment.TxnState)

	// Cache gets the slices that the feed carries, before Durable is called for them.
	Cache *Cache
	// CacheWalked also gives Cache the small fragments that walks read. It suits a Follower that never has a feed.
	CacheWalked bool
}

// Follower tracks the durable part of an unsealed chain, on a node that does not write it. It learns from the Writer's
// feed (Begin, Take) and from the bucket (Walk): if objects 1..n exist and none is a seal, they belong to the chain for
// ever. It is safe for concurrent use, except that Begin and Take must be called from one goroutine.
type Follower struct {
	chain Chain
	opts  FollowerOptions
	feed  feedState // owned by the goroutine that calls Begin and Take

	walking chan struct{} // a semaphore: one walk at a time

	mu     sync.RWMutex
	have   *followed
	known  bool      // have has been complete at some time
	told   time.Time // when have was last complete, according to the feed
	walked time.Time // when have was last complete, according to the bucket
	ended  bool      // the chain's end was found in the bucket
}

// followed is a chain's cuts and the index of what comes after them.
type followed struct {
	cuts  []fragment.Cut
	found *findings // its tally holds what is in no cut
	// last is the object with each log's latest state. The state is dropped once a cut covers that object.
	last map[fragment.LogID]uint64

	// older has the changes of producers in objects before olderTo; found has only later ones. See ageProducers.
	older   map[fragment.LogID]fragment.LogState
	olderTo uint64
}

// NewFollower makes a Follower that knows only cuts, which must be a prefix of the chain's committed cuts.
func NewFollower(c Chain, cuts []fragment.Cut, o FollowerOptions) *Follower {
	if o.Durable == nil {
		o.Durable = func([]fragment.End) {}
	}
	if o.Reset == nil {
		o.Reset = func() {}
	}
	return &Follower{
		chain: c.valid(), opts: o, have: newFollowed(c.Epoch, cuts), walking: make(chan struct{}, 1),
	}
}

func newFollowed(e fragment.Epoch, cuts []fragment.Cut) *followed {
	return &followed{
		cuts: cuts, found: newFindings(e, cutsEnd(cuts), nil, nil), last: make(map[fragment.LogID]uint64),
	}
}

// cutsEnd is where the open part begins.
func cutsEnd(cuts []fragment.Cut) uint64 {
	if len(cuts) == 0 {
		return 1
	}
	return cuts[len(cuts)-1].To
}

// Rows implements Open.
func (f *Follower) Rows(k Stay, from fragment.LSN, most int) []fragment.Row {
	f.mu.RLock()
	defer f.mu.RUnlock()
	rows := f.have.found.tally.rows[stay{k.Log, k.Attachment}]
	if len(rows) == 0 || rows[0].First > from {
		return nil
	}
	return rowsFrom(rows, from, most)
}

// Cuts implements Open.
func (f *Follower) Cuts() []fragment.Cut {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.have.cuts
}

// State implements Open. States from before the end of the last cut are in that cut's index.
func (f *Follower) State(log fragment.LogID) (fragment.LogState, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	s, ok := f.have.found.tally.states[log]
	if older, aged := f.have.older[log]; ok && aged {
		s = older.Merge(s)
	}
	return s, ok
}

// Durable returns n such that objects 0..n are known to be durable.
func (f *Follower) Durable() uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.have.next() - 1
}

// Current returns the last times at which the Follower is known to have had everything that was durable: told according
// to the writer's feed, and walked according to the bucket. Zero means never. known reports whether it has been
// complete at any time.
func (f *Follower) Current() (told, walked time.Time, known bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.told, f.walked, f.known
}

// Ended reports whether the end of the chain was found. After that, only its committed seal adds information.
func (f *Follower) Ended() bool {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.ended
}

// next is the number of the object that comes next.
func (h *followed) next() uint64 { return h.found.next() }

// take processes the next object, and returns the log ends that it shows.
func (h *followed) take(l link) []fragment.End {
	h.found.add(l)
	h.found.settle()
	if l.lost() {
		return nil
	}
	var ends []fragment.End
	states := l.directory.States
	if x := l.sum(); x != nil { // the earlier objects of its block may have been skipped
		states = x.States
		for _, y := range x.Logs {
			if n := len(y.Rows); n > 0 {
				ends = append(ends, fragment.End{Log: y.Log, Attachment: y.Attachment, LSN: y.Rows[n-1].End()})
			}
		}
	} else {
		for _, s := range l.directory.Slices {
			ends = append(ends, fragment.End{Log: s.Log, Attachment: s.Attachment, LSN: s.End()})
		}
	}
	for _, s := range states {
		h.last[s.Log] = l.n
	}
	if len(h.found.lost) > 0 { // a log may end in a lost object
		ends = append(ends, l.directory.PrevEnds...)
		for _, s := range states {
			ends = append(ends, fragment.End{Log: s.Log, Attachment: s.Attachment, LSN: s.End})
		}
	}
	return ends
}

// add merges a part of an index. The previous part, if any, must cover the same range or the preceding one; otherwise
// add returns an error.
func (h *followed) add(x *fragment.Index) error {
	t := h.found.tally
	if err := t.fits(x); err != nil {
		return err
	}
	t.addRows(x, 0)
	t.addStates(x.States)
	for _, s := range x.States {
		h.last[s.Log] = x.To - 1
	}
	t.to, h.found.at = x.To, x.To
	return nil
}

// Committed passes in the metadata's cuts, a prefix of the chain's. Merges may have made them fewer and larger.
func (f *Follower) Committed(cuts []fragment.Cut) {
	f.mu.Lock()
	defer f.mu.Unlock()
	h, end := f.have, cutsEnd(cuts)
	if end < cutsEnd(h.cuts) {
		for i, c := range h.cuts {
			if c.From == end {
				h.cuts = slices.Concat(cuts, h.cuts[i:])
			}
		}
		return
	}
	if h.cover(cuts) {
		f.opts.Reset()
	}
}

// cover replaces the list of cuts. From now on their content is found through their indexes. jumped means that they
// cover objects that were not known yet.
func (h *followed) cover(cuts []fragment.Cut) (jumped bool) {
	before, end := cutsEnd(h.cuts), cutsEnd(cuts)
	switch h.cuts = cuts; {
	case end > h.next():
		*h = *newFollowed(h.found.epoch, cuts)
		return true
	case end == before:
		return false
	}
	h.found.tally.dropBefore(end)
	for log, n := range h.last {
		if n < end {
			delete(h.last, log)
			delete(h.found.tally.states, log)
		}
	}
	if h.olderTo <= end {
		h.ageProducers()
	}
	return false
}

// ageProducers forgets the older changes of producers, which the cuts must cover, and makes all others the older
// ones. Without that, a log that is never idle for a whole cut would gather every producer that it ever had.
func (h *followed) ageProducers() {
	h.older, h.olderTo = make(map[fragment.LogID]fragment.LogState), h.next()
	states := h.found.tally.states
	for log, s := range states {
		h.older[log] = fragment.LogState{Log: log, Producers: s.Producers, Kafka: s.Kafka, Deleted: s.Deleted}
		s.Producers = nil
		s.Kafka = nil
		s.Deleted = nil
		states[log] = s
	}
}

// report passes on what take has found in a link.
func (f *Follower) report(l link, ends []fragment.End) {
	if l.lost() {
		f.opts.Durable(ends)
		return
	}
	states := l.directory.States
	if x := l.sum(); x != nil {
		states = x.States
	}
	for _, s := range states {
		if s.Txns != nil && f.opts.Txns != nil {
			f.opts.Txns(s.Log, s.Txns)
		}
	}
	f.opts.Durable(ends)
	for _, s := range states {
		if f.opts.Closed != nil && s.Stream != nil && s.Stream.Closed != 0 {
			f.opts.Closed(s.Log, s.End)
		}
	}
}
