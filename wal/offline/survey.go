package offline

import (
	"context"
	"iter"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// span is a run of objects of a chain that may hold entries of a log.
type span struct {
	from, to uint64
	first    fragment.LSN    // the log's next LSN before it
	time     fragment.Micros // of that LSN; 0 if it is unknown
}

// spanObjects bounds how long a span grows. A read thus begins at most so many objects too early and skips longer runs
// without its log, and a log needs only one span per that many objects.
const spanObjects = 16

// spansFrom returns the spans that a read needs from an LSN on. It joins adjacent ones, so that the read keeps its requests in flight.
func (st *position) spansFrom(lsn fragment.LSN) (joined []span) {
	from := 0
	for i := 1; i < len(st.spans) && st.spans[i].first <= lsn; i++ {
		if st.spans[i].first != st.spans[from].first { // the spans of one loss stay together
			from = i
		}
	}
	for _, s := range st.spans[from:] {
		if k := len(joined) - 1; k >= 0 && joined[k].to == s.from {
			joined[k].to = s.to
		} else {
			joined = append(joined, s)
		}
	}
	return joined
}

// isBase reports whether a position may be a base's, which Verify reads.
func (s *surveyor) isBase(st *position) bool {
	if l := s.meta.logs[st.log]; l != nil {
		return fsm.IsBase(l.Name)
	}
	p := s.places[st.attachment]
	return p == nil || p.attached == nil || fsm.IsBase(p.attached.Name)
}

// touch adds an object to the spans.
func (s *surveyor) touch(st *position, n uint64, first fragment.LSN, time fragment.Micros) {
	if s.noSpans && !s.isBase(st) {
		return
	}
	if k := len(st.spans) - 1; k >= 0 {
		last := &st.spans[k]
		if n < last.to {
			return
		}
		if n < last.from+spanObjects {
			last.to = n + 1
			return
		}
	}
	st.spans = append(st.spans, span{n, n + 1, first, time})
}

// surveyor finds out which objects of a chain hold which log. It is the sink of a ledger that is given only
// directories and summaries.
type surveyor struct {
	chain   *chain
	ledger  *ledger
	meta    *metadata
	noSpans bool
	places  map[fragment.Attachment]*place
	// unseeded is the last compacted cut, if its index cannot be read. It stays out of the ledger, because only another
	// index object can supply the states of all logs.
	unseeded *loss

	skims   bool // it may use summaries
	skipped bool // it has used one
	resumed bool // it goes on from an earlier survey, at chain.end
	intact  bool // it has finished, and has met no damage
}

func (b *Bucket) newSurveyor(c *chain) *surveyor {
	s := &surveyor{chain: c, meta: &b.meta, noSpans: b.noSpans, skims: b.skims, places: make(map[fragment.Attachment]*place)}
	s.ledger = newLedger(s)
	return s
}

// survey is surveyor.run, for a caller that needs only the results.
func (c *chain) survey(ctx context.Context, b *Bucket, each func(*segment.Scanned)) ([]*place, error) {
	return b.newSurveyor(c).run(ctx, b, each)
}

// begin returns the first object after the opening that the survey needs.
func (s *surveyor) begin() uint64 { return max(s.chain.start, s.chain.end, 1) }

// keys yields the keys that run will probably read, in that order.
func (s *surveyor) keys() iter.Seq[string] {
	switch {
	case s.chain.sealed: // according to an earlier survey
		return slices.Values([]string{})
	case s.skims:
		return s.chain.skimKeys(s.begin())
	}
	return objectKeys([]*chain{s.chain}, false)
}

// run walks a chain from chain.start on, and finds the logs on it. They include those that the last compacted cut has
// a state of, deleted ones too. It calls each for the objects that it scans. The caller makes the staleness check afterwards.
func (s *surveyor) run(ctx context.Context, b *Bucket, each func(*segment.Scanned)) (_ []*place, err error) {
	c, g := s.chain, s.ledger
	if !s.resumed {
		err = s.seed(ctx, b)
	}
	if err == nil && !c.sealed {
		err = s.walk(ctx, b, each)
	}
	if err != nil {
		return nil, err
	}
	if s.unseeded != nil {
		c.unseeded = true
		g.losses = slices.Insert(g.losses, 0, s.unseeded)
	}
	s.intact = len(g.all) == 0 && !c.unseeded && !c.holes
	return s.finish(g, c, c.closing(ctx, b, g)), nil
}

// walk skims the chain as far as it may, and scans the rest.
func (s *surveyor) walk(ctx context.Context, b *Bucket, each func(*segment.Scanned)) (err error) {
	c := s.chain
	from := s.begin()
	if s.skims && s.unseeded == nil {
		if from, err = s.skim(ctx, b, from); err != nil {
			return err
		}
	}
	o := segment.ScanOptions{Durable: c.durable(), From: from, Seal: c.sealAt()}
	for x, err := range segment.ScanChain(ctx, b.store, b.segment(c.epoch), c.listed, o) {
		if err != nil {
			return err
		}
		each(x)
		if x.Beyond {
			continue
		}
		c.end, c.holes = max(x.N+1, from), c.holes || isMissing(x.Damage)
		if c.isSeal(x) {
			c.end, c.sealed = x.N, true
			continue
		}
		if err := s.add(ctx, b, x); err != nil {
			return err
		}
	}
	return nil
}

// add takes the chain's next object.
func (s *surveyor) add(ctx context.Context, b *Bucket, x *segment.Scanned) error {
	s.chain.describe(x)
	if b.cluster.IsZero() && x.N == 0 {
		b.cluster = x.Head.Cluster
	}
	if err := enter(ctx, b.store, s.ledger, x); err != nil {
		return err
	}
	s.see(s.ledger, x)
	return nil
}

// seed starts the ledger from the states of the chain's last compacted cut.
func (s *surveyor) seed(ctx context.Context, b *Bucket) error {
	cuts := s.chain.cuts
	if len(cuts) == 0 {
		return nil
	}
	cut := cuts[len(cuts)-1]
	x, err := b.compactedStates(ctx, cut)
	if errs.Damaged(err) {
		s.unseeded = cutLoss(cut, err)
		return nil
	}
	if err != nil {
		return err
	}
	s.ledger.advanceStates(x)
	for _, st := range s.ledger.stays {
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
			p.describe(&x.Directory.Attached[i])
		}
	}
	for _, c := range x.Directory.Slices {
		if st := g.stays[c.Attachment]; st != nil {
			s.touch(st, x.N, c.First, c.TimeMin)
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

// describe gives a place its attach record.
func (p *place) describe(a *fragment.Attached) {
	p.attached = a
	p.first = a.First
}

func (s *surveyor) batches(st *position, n uint64, all []fragment.Batch) {
	if len(all) > 0 { // salvaged
		s.touch(st, n, all[0].From(), all[0].FirstTime())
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
		s.touch(st, n, first, 0)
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
				p.spans = append([]span{{from: from, to: to, first: 1}}, st.spans...)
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
