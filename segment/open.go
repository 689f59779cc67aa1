package segment

import (
	"sort"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// Open is the durable part of an unsealed chain. Writer and Follower implement it. It is safe for concurrent use. Its
// results are shared and must not be changed.
type Open interface {
	// Durable returns n such that objects 0..n are known to be durable.
	Durable() uint64
	// Rows returns up to most rows of an attachment from the part that is in no committed cut, starting with the row
	// that holds from. It returns none if from lies before that part, or is not durable.
	Rows(k Stay, from fragment.LSN, most int) []fragment.Row
	// Cuts returns the committed cuts. Anything that was in the open part at an earlier call of Rows is still there, or
	// in one of these cuts.
	Cuts() []fragment.Cut
	// State returns a log's state at the durable end of the chain. It includes at least the changes since the last
	// committed cut, and may return false if there are none. See Reader.State.
	State(log fragment.LogID) (fragment.LogState, bool)
}

// Rows implements Open.
func (w *Writer) Rows(k Stay, from fragment.LSN, most int) []fragment.Row {
	return w.segment.rows(stay{k.Log, k.Attachment}, from, most)
}

// Cuts implements Open.
func (w *Writer) Cuts() []fragment.Cut { return w.segment.committedCuts() }

// State implements Open. A Writer knows every log that it ever held.
func (w *Writer) State(log fragment.LogID) (fragment.LogState, bool) { return w.segment.state(log) }

// openSegment indexes the durable objects that are in no committed cut yet. New objects go into fresh. At a cut, fresh
// becomes cutting and is not changed any more. Nothing is copied, so a cut does not delay appends or reads.
type openSegment struct {
	mu      sync.RWMutex
	fresh   *tally
	cutting *tally              // being cut; nil if none
	planned *plannedCut         // of cutting; set once
	working chan struct{}       // closed when the goroutine that makes the cut stops; nil if there is none
	base    []fragment.LogState // states of all logs at the last cut, by log
	cuts    []fragment.Cut      // committed; see Writer.Compacted
	ranks   []uint8             // how often each of cuts was merged; see mergeRun
	begun   time.Time           // when fresh began

	lastSlices int               // how many slices the last cut holds
	lastBytes  int               // of its index, with the parts
	lastStates []indexstore.Part // its state parts
	cutErr     error             // of the last attempt to cut cutting

	opened time.Time          // when the chain was opened
	feeds  map[*feed]struct{} // get what changes from now on
}

func (s *openSegment) init(from uint64, at time.Time) {
	s.fresh, s.begun, s.opened = newTally(from), at, at
	s.feeds = make(map[*feed]struct{})
}

func (s *openSegment) add(f *fragment.Frozen) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fresh.add(f.Head.N, f.Directory)
	s.publishSlicesLocked(f)
	s.publishLocked(func(at uint64) [][]byte { return fragmentMessage(at, f) })
}

// due says whether it is time for a cut.
func (s *openSegment) due(o *Options) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	switch {
	case s.working != nil:
		return false
	case s.cutting != nil:
		return true
	}
	t := s.fresh
	fragments := t.to - t.from
	age := time.Since(s.begun)
	full := t.bytes >= o.CutBytes || fragments >= o.CutFragments || t.slices >= o.CutSlices
	return fragments > 0 && (full || age >= o.CutAge || o.cutsEarly(fragments, age, len(s.base)))
}

// from and to are the numbers of the objects in it, [from, to).
func (s *openSegment) from() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.cutting != nil {
		return s.cutting.from
	}
	return s.fresh.from
}

func (s *openSegment) to() uint64 {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.fresh.to
}

// rotate begins a cut, or resumes an abandoned one. The caller must then call release. t is nil if there is nothing to
// cut, or if another goroutine is cutting. In that case busy is closed when it calls release.
func (s *openSegment) rotate() (t *tally, busy <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.working != nil {
		return nil, s.working
	}
	if s.cutting == nil {
		if s.fresh.to == s.fresh.from {
			return nil, nil
		}
		s.cutting, s.fresh, s.begun = s.fresh, newTally(s.fresh.to), time.Now()
	}
	s.working = make(chan struct{})
	return s.cutting, nil
}

func (s *openSegment) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.working)
	s.working = nil
}

// plan returns the cut that rotate began. Only the caller of rotate may call it. It does not block readers.
func (s *openSegment) plan() *plannedCut {
	if s.planned != nil {
		return s.planned
	}
	p := &plannedCut{index: s.cutting.index(), before: s.lastStates}
	p.index.States = mergeStates(s.base, p.index.States)
	expire(p.index.States)
	addRecordTimes(p.index)
	s.planned = p
	return p
}

// mergeStates returns a new slice. All three are sorted by log.
func mergeStates(base, later []fragment.LogState) []fragment.LogState {
	all := make([]fragment.LogState, 0, len(base)+len(later))
	for _, st := range later {
		i, found := searchStates(base, st.Log)
		all = append(all, base[:i]...)
		base = base[i:]
		if found {
			st = base[0].Merge(st)
			base = base[1:]
		}
		all = append(all, st)
	}
	return append(all, base...)
}

func searchStates(states []fragment.LogState, log fragment.LogID) (int, bool) {
	i := sort.Search(len(states), func(i int) bool { return states[i].Log >= log })
	return i, i < len(states) && states[i].Log == log
}

// committed ends a cut: its slices are found through its index from now on.
func (s *openSegment) committed(c fragment.Cut, p *plannedCut) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastSlices = s.cutting.slices
	s.lastBytes = int(c.Index.Size) + indexstore.Size(p.stored.Root.Parts())
	s.lastStates = p.stored.Root.StateParts()
	s.base = p.index.States
	s.cutting = nil
	s.planned = nil
	s.cutErr = nil
	s.cuts, s.ranks = append(s.cuts, c), append(s.ranks, 0)
	s.publishLocked(func(at uint64) [][]byte { return frames(feedCut, appendCut(appendNumbers(nil, at), c)) })
}

func (s *openSegment) failed(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cutErr = err
}

func (s *openSegment) committedCuts() []fragment.Cut {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.cuts
}

// state returns a log's state at the end of the open segment.
func (s *openSegment) state(log fragment.LogID) (fragment.LogState, bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var all fragment.LogState
	i, found := searchStates(s.base, log)
	if found {
		all = s.base[i]
	}
	for _, t := range []*tally{s.cutting, s.fresh} {
		if t == nil {
			continue
		}
		switch st, ok := t.states[log]; {
		case ok && found:
			all = all.Merge(st)
		case ok:
			all, found = st, true
		}
	}
	return all, found
}

// rows returns up to most rows of an attachment, from the one that holds lsn on; none if lsn lies before the open
// segment, or past what is durable.
func (s *openSegment) rows(k stay, lsn fragment.LSN, most int) []fragment.Row {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var found []fragment.Row
	for _, t := range []*tally{s.cutting, s.fresh} {
		if t == nil || len(found) == most {
			continue
		}
		rows := t.rows[k]
		if len(rows) == 0 || rows[0].First > lsn {
			continue
		}
		more := rowsFrom(rows, lsn, most-len(found))
		if len(more) > 0 {
			found = append(found[:len(found):len(found)], more...)
			lsn = found[len(found)-1].End()
		}
	}
	return found
}

// rowsFrom returns up to most rows, from the first that ends after lsn on.
func rowsFrom(rows []fragment.Row, lsn fragment.LSN, most int) []fragment.Row {
	i := sort.Search(len(rows), func(i int) bool { return rows[i].End() > lsn })
	return rows[i:min(len(rows), i+most)]
}
