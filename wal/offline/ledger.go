package offline

import (
	"errors"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

// position is how far a log's LSNs are accounted for on a chain, under one attachment.
type position struct {
	log        fragment.LogID
	attachment fragment.Attachment
	next       fragment.LSN // the LSN that comes next; 0: nothing is known yet
	lowest     fragment.LSN // the first value of next, unless an attach record gave that
	limit      fragment.LSN // where the next extent begins; 0: there is none
	last       uint64       // all up to this object is accounted for
	spans      []span       // the ranges of objects that hold the log; set by a survey
	attached   bool         // its Attached record was read
	txns       *fragment.TxnState
}

// loss is one object, or a run of objects, whose content can't be read.
type loss struct {
	n, count uint64
	key      string // of the first
	err      error
	settled  bool // its content is known from other objects
	named    bool // a lost range was attributed to it
}

// cutLoss is the loss of a compacted cut whose index cannot be read.
func cutLoss(cut fragment.Cut, err error) *loss {
	return &loss{n: cut.From, count: cut.To - cut.From, key: cut.Index.Key, err: err}
}

func isMissing(err error) bool { return errors.Is(err, fs.ErrNotExist) }

// problem returns the Problem for a loss to which no lost range was attributed.
func (l *loss) problem() Problem {
	p := Problem{Kind: kindOf(l.err), Object: l.key, Objects: l.count, Detail: reason(l.err)}
	switch {
	case !l.settled:
		p.Detail += "; its contents are unknown"
	case p.Kind != KindNewer:
		p.Detail += "; " + noEntryLost + " with it"
	}
	return p
}

// sink receives a ledger's findings, in order.
type sink interface {
	// batches delivers an attachment's next batches, from object n.
	batches(st *position, n uint64, all []fragment.Batch)
	// lost reports that entries [from, to) of an attachment can't be read. at lists the objects that may have held
	// them, and is empty if none is damaged.
	lost(st *position, from, to fragment.LSN, at []*loss)
	// duplicate reports that object n holds [from, to) of an attachment, which was seen before or belongs to a later
	// extent.
	duplicate(st *position, n uint64, from, to fragment.LSN)
}

// ledger accounts for the LSNs of a chain, object by object.
type ledger struct {
	sink   sink
	stays  map[fragment.Attachment]*position
	only   fragment.Attachment // 0: all
	losses []*loss             // those whose content is not fully known yet
	all    []*loss             // all of the chain, in order
}

func newLedger(s sink) *ledger {
	return &ledger{sink: s, stays: make(map[fragment.Attachment]*position)}
}

// logOf returns the log of an attachment.
func (g *ledger) logOf(a fragment.Attachment) (fragment.LogID, bool) {
	if st := g.stays[a]; st != nil {
		return st.log, true
	}
	return 0, false
}

// stay returns the position of an attachment, or nil if the ledger does not track it.
func (g *ledger) stay(log fragment.LogID, a fragment.Attachment) *position {
	st := g.stays[a]
	if st == nil && g.only == 0 {
		st = &position{log: log, attachment: a}
		g.stays[a] = st
	}
	if st == nil || st.log != log {
		return nil
	}
	return st
}

// good processes a fragment whose directory was read. contents are its slices.
func (g *ledger) good(x *segment.Scanned, contents []segment.Content) {
	d := x.Directory
	for _, e := range d.PrevEnds {
		g.advanceLog(e.Log, e.Attachment, e.LSN, x.N-1)
	}
	for _, a := range d.Attached {
		if st := g.stay(a.Log, a.Attachment); st != nil {
			st.attached = true
			if st.next == 0 {
				st.next = a.First
			}
		}
	}
	for _, c := range contents {
		g.content(x, c)
	}
	for _, s := range d.States {
		g.advanceState(s, x.N)
	}
	if d.Index != nil {
		g.advanceStates(d.Index)
		g.settle(d.Index.From)
	} else if len(g.losses) == 1 && g.losses[0].count == 1 && g.losses[0].n == x.N-1 && d.Recovered == nil {
		g.settle(x.N - 1) // PrevEnds fully describes a single lost predecessor
	}
}

// content processes a slice: its batches, and the damage between them.
func (g *ledger) content(x *segment.Scanned, c segment.Content) {
	st := g.stay(c.Log, c.Attachment)
	if st == nil {
		return
	}
	g.advanceTo(st, c.First, x.N-1)
	var at []*loss
	if c.Err != nil {
		at = []*loss{g.damage(x, c.Err, true)}
	}
	if c.First < st.next {
		g.sink.duplicate(st, x.N, c.First, min(c.End(), st.next))
	}
	if st.limit != 0 && c.End() > st.limit {
		g.sink.duplicate(st, x.N, max(c.First, st.limit), c.End())
	}
	damage := c.Damage
	lose := func(before fragment.LSN) {
		for len(damage) > 0 && damage[0].From < before {
			if from := max(damage[0].From, st.next); from < damage[0].To {
				g.sink.lost(st, from, damage[0].To, at)
			}
			damage = damage[1:]
		}
	}
	if c.Damage == nil && c.First >= st.next && st.within(c.End()) {
		if len(c.Batches) > 0 {
			g.sink.batches(st, x.N, c.Batches)
		}
	} else {
		for i, b := range c.Batches {
			lose(b.From())
			if b.From() >= st.next && st.within(b.To()) {
				g.sink.batches(st, x.N, c.Batches[i:i+1])
			}
		}
		lose(c.End())
	}
	st.next, st.last = max(st.next, c.End()), x.N
}

// within says whether a batch that ends at to belongs to the extent.
func (st *position) within(to fragment.LSN) bool { return st.limit == 0 || to <= st.limit }

// salvaged processes the batches that were found in an object without a readable directory.
func (g *ledger) salvaged(x *segment.Scanned, s segment.Salvaged, l *loss) {
	for a, batches := range s.Batches {
		st := g.stays[a]
		for i, b := range batches {
			if st == nil || b.From() < st.next || st.next == 0 || !st.within(b.To()) {
				continue
			}
			g.advanceTo(st, b.From(), x.N-1)
			g.sink.batches(st, x.N, batches[i:i+1])
			st.next = b.To()
		}
	}
	l.settled = s.Complete
	if s.Complete {
		g.drop(func(have *loss) bool { return have == l })
	}
}

// damage records that an object can't be used. settled means that its content is known anyway.
func (g *ledger) damage(x *segment.Scanned, err error, settled bool) *loss {
	missing := errors.Is(err, fs.ErrNotExist)
	if k := len(g.all) - 1; k >= 0 && g.all[k].n+g.all[k].count-1 == x.N && !missing {
		return g.all[k] // another slice of the same object
	} else if k >= 0 && missing && g.all[k].n+g.all[k].count == x.N && errors.Is(g.all[k].err, fs.ErrNotExist) && !g.all[k].settled {
		g.all[k].count++
		return g.all[k]
	}
	l := &loss{n: x.N, count: 1, key: x.Key, err: err, settled: settled}
	g.all = append(g.all, l)
	if !settled {
		g.losses = append(g.losses, l)
	}
	return l
}

// advanceLog records that an attachment had reached lsn at the end of object n. Earlier LSNs that are not accounted for
// are lost.
func (g *ledger) advanceLog(log fragment.LogID, a fragment.Attachment, lsn fragment.LSN, n uint64) {
	if st := g.stay(log, a); st != nil {
		g.advanceTo(st, lsn, n)
	}
}

func (g *ledger) advanceTo(st *position, lsn fragment.LSN, n uint64) {
	switch {
	case st.next == 0:
		st.next = lsn
		st.lowest = lsn
	case lsn > st.next:
		var at []*loss
		for _, l := range g.losses {
			if l.n+l.count-1 > st.last {
				at = append(at, l)
			}
		}
		g.sink.lost(st, st.next, lsn, at)
		st.next = lsn
	}
	st.last = max(st.last, n)
}

// advanceStates calls advanceState for every state in an index.
func (g *ledger) advanceStates(x *fragment.Index) {
	for _, s := range x.States {
		g.advanceState(s, x.To-1)
	}
}

// settle marks the losses from object n on as fully known, and stops tracking them.
func (g *ledger) settle(n uint64) {
	g.drop(func(l *loss) bool {
		l.settled = l.settled || l.n >= n
		return l.n >= n
	})
}

func (g *ledger) drop(which func(*loss) bool) {
	kept := g.losses[:0]
	for _, l := range g.losses {
		if !which(l) {
			kept = append(kept, l)
		}
	}
	g.losses = kept
}

// damaged reports whether object n is part of a loss.
func (g *ledger) damaged(n uint64) bool {
	for i := len(g.all) - 1; i >= 0 && g.all[i].n+g.all[i].count > n; i-- {
		if g.all[i].n <= n {
			return true
		}
	}
	return false
}
