package offline

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// span is a run of objects of a chain that may hold entries of a log.
type span struct {
	from, to uint64
	first    fragment.LSN // the log's next LSN before it
}

// spanObjects bounds how long a span grows, and the gap that it may bridge. A read thus skips long runs without its
// log, and a log needs only one span per that many objects.
const spanObjects = 64

// isBase reports whether a position may be a base's, which Verify reads.
func (s *surveyor) isBase(st *position) bool {
	if l := s.meta.logs[st.log]; l != nil {
		return fsm.IsBase(l.Name)
	}
	p := s.places[st.attachment]
	return p == nil || p.attached == nil || fsm.IsBase(p.attached.Name)
}

// touch adds an object to the spans.
func (s *surveyor) touch(st *position, n uint64, first fragment.LSN) {
	if s.noSpans && !s.isBase(st) {
		return
	}
	if k := len(st.spans) - 1; k >= 0 {
		last := &st.spans[k]
		if n < last.to {
			return
		}
		if n < last.to+spanObjects && n < last.from+spanObjects {
			last.to = n + 1
			return
		}
	}
	st.spans = append(st.spans, span{n, n + 1, first})
}

// surveyor finds out which objects of a chain hold which log. It is the sink of a ledger that is given only
// directories.
type surveyor struct {
	meta    *metadata
	noSpans bool
	places  map[fragment.Attachment]*place
	// unseeded is the last compacted cut, if its index cannot be read. It stays out of the ledger, because only another
	// index object can supply the states of all logs.
	unseeded *loss
}

// survey walks the directories of a chain from c.start on, and finds the logs on it. They
// include those that the last compacted cut has a state of, deleted ones too. The caller
// makes the staleness check afterwards.
func (c *chain) survey(ctx context.Context, b *Bucket, each func(*segment.Scanned)) ([]*place, error) {
	s := &surveyor{meta: &b.meta, noSpans: b.noSpans, places: make(map[fragment.Attachment]*place)}
	g := newLedger(s)
	if err := s.seed(ctx, b, c, g); err != nil {
		return nil, err
	}
	o := segment.ScanOptions{Durable: c.durable(), From: c.start, Seal: c.sealAt()}
	for x, err := range segment.ScanChain(ctx, b.store, b.segment(c.epoch), c.listed, o) {
		if err != nil {
			return nil, err
		}
		each(x)
		if x.Beyond {
			continue
		}
		c.end, c.holes = max(x.N+1, c.start), c.holes || isMissing(x.Damage)
		if c.isSeal(x) {
			c.end, c.sealed = x.N, true
			continue
		}
		c.describe(x)
		if b.cluster.IsZero() && x.N == 0 {
			b.cluster = x.Head.Cluster
		}
		if err := enter(ctx, b.store, g, x); err != nil {
			return nil, err
		}
		s.see(g, x)
	}
	if s.unseeded != nil {
		c.unseeded = true
		g.losses = slices.Insert(g.losses, 0, s.unseeded)
	}
	return s.finish(g, c, c.closing(ctx, b, g)), nil
}

// seed starts the ledger from the states of the chain's last compacted cut.
func (s *surveyor) seed(ctx context.Context, b *Bucket, c *chain, g *ledger) error {
	if len(c.cuts) == 0 {
		return nil
	}
	cut := c.cuts[len(c.cuts)-1]
	x, err := b.compactedIndex(ctx, cut)
	if errs.Damaged(err) {
		s.unseeded = cutLoss(cut, err)
		return nil
	}
	if err != nil {
		return err
	}
	g.advanceStates(x)
	for _, st := range g.stays {
		st.attached = true
	}
	return nil
}

// see records which logs an object holds. The object must be in the ledger already.
func (s *surveyor) see(g *ledger, x *segment.Scanned) {
	if x.Damage != nil || x.Kind != fragment.KindFragment {
		return
	}
	for i, a := range x.Directory.Attached {
		if p := s.place(g.stays[a.Attachment]); p != nil && p.attached == nil {
			p.attached, p.first = &x.Directory.Attached[i], a.First
		}
	}
	for _, c := range x.Directory.Slices {
		if st := g.stays[c.Attachment]; st != nil {
			s.touch(st, x.N, c.First)
		}
	}
}

func (s *surveyor) place(st *position) *place {
	if st == nil {
		return nil
	}
	p := s.places[st.attachment]
	if p == nil {
		p = &place{position: st, first: s.meta.extents[st.attachment].First}
		s.places[st.attachment] = p
	}
	return p
}

func (s *surveyor) batches(st *position, n uint64, all []fragment.Batch) {
	if len(all) > 0 { // salvaged
		s.touch(st, n, all[0].From())
	}
}

func (s *surveyor) lost(st *position, from, _ fragment.LSN, at []*loss) {
	for _, l := range at {
		s.touchAll(st, l, from)
	}
}

func (s *surveyor) duplicate(*position, uint64, fragment.LSN, fragment.LSN) {}

// touchAll adds the objects of a loss to the spans.
func (s *surveyor) touchAll(st *position, l *loss, first fragment.LSN) {
	for n := l.n; n < l.n+l.count && l != s.unseeded; n++ {
		s.touch(st, n, first)
	}
}

// finish completes the survey of a chain, and returns its places.
func (s *surveyor) finish(g *ledger, c *chain, closing *fragment.Index) []*place {
	if closing != nil {
		g.advanceStates(closing)
		g.settle(0)
	}
	c.losses = g.losses
	if len(g.losses) > 0 {
		c.lost = g.losses[0].key
	} else if c.gone() && !c.sealed {
		c.lost = fragment.ChainPrefix(c.epoch)
	}
	var all []*place
	for _, st := range g.stays {
		p := s.place(st)
		p.chain = c
		for _, l := range g.losses {
			if l.n+l.count-1 > st.last {
				s.touchAll(st, l, st.next)
				p.missing = true
			}
		}
		if !st.attached {
			// The attach record is lost. It was in an object before the first one that is known to hold the log.
			to := st.last + 1
			if len(st.spans) > 0 {
				to = st.spans[0].from
			}
			if from := firstLoss(g, to); from < to {
				p.spans = append([]span{{from, to, 1}}, st.spans...)
			}
		}
		all = append(all, p)
	}
	return all
}

// firstLoss returns the first damaged or missing object before object n, other than the opening, or n if there is none.
func firstLoss(g *ledger, n uint64) uint64 {
	for _, l := range g.all {
		if l.n > 0 && l.n < n {
			return l.n
		}
	}
	return n
}
