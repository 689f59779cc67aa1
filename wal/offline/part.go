package offline

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
)

// Part is a run of objects of one chain, with what the metadata says about them. All of them must exist.
type Part struct {
	Chain    segment.Chain  // Cluster and Epoch
	From, To uint64         // objects [From, To)
	Sealed   bool           // the last of them is the chain's seal
	Nonce    fragment.Nonce // of the boot that wrote the chain; zero: any
	// Before is the index that ends at From, and After the one that ends at To or at the seal. They show what a lost
	// object held. Either may be nil.
	Before, After *fragment.Index
	// Sure is called when an object seems damaged, and reports whether the object must still exist. If so, it is read
	// once more before it is reported. An error ends Check.
	Sure func(ctx context.Context) (bool, error)
}

// Check reads every byte of the objects, one at a time, and returns the problems of objects [From, next). It returns
// one problem for each lost range of a log, and at most one for a damaged object that loses no entry. Problems have no
// log names. next is To, unless Sure or the store returns an error for object next.
func (p Part) Check(ctx context.Context, store segment.Store) (found []Problem, next uint64, err error) {
	c := &partCheck{Part: p, store: store, attributed: make(map[*loss]*loss)}
	c.g = newLedger(c)
	if p.Before != nil {
		c.g.advanceStates(p.Before)
	}
	next = p.From
	for x, err := range c.scan(ctx, p.From, p.To) {
		if err == nil {
			err = c.object(ctx, x)
		}
		if err != nil {
			return c.finish(), next, fmt.Errorf("check object %d of chain %d: %w", next, uint64(p.Chain.Epoch), err)
		}
		next = x.N + 1
	}
	if p.After != nil && len(c.g.losses) > 0 {
		c.g.advanceStates(p.After)
		c.g.settle(0)
	}
	return c.finish(), next, nil
}

// finish returns the problems found, and adds those of losses that were not reported yet.
func (c *partCheck) finish() []Problem {
	for _, l := range c.g.all {
		switch first := c.attributed[l]; {
		case first == nil && c.Before == nil && c.From > 0 && (l.n < c.good || c.good == 0):
			p := l.problem()
			p.Detail = reason(l.err) + "; what is lost with it is not known, as the check began here"
			c.report(p)
		case first == nil:
			c.report(l.problem())
		case first != l:
			p := l.problem()
			p.Detail = reason(l.err) + "; its lost entries are reported with " + first.key
			c.report(p)
		}
	}
	return c.found
}

// partCheck is one run of Part.Check. It is the sink of a ledger.
type partCheck struct {
	Part
	store segment.Store
	g     *ledger
	found []Problem
	good  uint64 // the first object that can be read; 0: none could yet
	// attributed maps each loss to which a lost range was attributed to the first loss of that range, which carries the
	// problem.
	attributed map[*loss]*loss
}

func (c *partCheck) scan(ctx context.Context, from, to uint64) func(func(*segment.Scanned, error) bool) {
	return segment.ScanRange(ctx, c.store, c.Chain, from, to, segment.ScanOptions{Whole: true, Ahead: 1})
}

// object checks one object.
func (c *partCheck) object(ctx context.Context, x *segment.Scanned) error {
	x, err := c.recheck(ctx, x)
	if x == nil || err != nil {
		return err
	}
	last := c.Sealed && x.N == c.To-1
	switch {
	case last && x.Damage != nil:
		c.report(Problem{Kind: kindOf(x.Damage), Object: x.Key, Detail: reason(x.Damage) + "; the seal of the chain belongs here"})
		return nil
	case x.N == 0 && c.Sealed && c.To == 2 && errors.Is(x.Damage, fs.ErrNotExist):
		return nil // sealed before the writer created the opening
	case x.Damage == nil:
		c.place(x, last)
		if c.good == 0 {
			c.good = x.N
		}
	}
	return enter(ctx, c.store, c.g, x)
}

// place checks that an object has the kind and the writer expected at its position.
func (c *partCheck) place(x *segment.Scanned, last bool) {
	ok := x.Kind == fragment.KindFragment || x.Kind == fragment.KindGap
	switch {
	case last:
		ok = x.Kind == fragment.KindSeal
	case x.N == 0:
		ok = x.Kind == fragment.KindOpening
	}
	switch byWriter := x.Kind == fragment.KindFragment && x.Directory.Recovered == nil || x.Kind == fragment.KindOpening; {
	case !ok:
		c.report(Problem{Kind: KindMismatch, Object: x.Key, Detail: fmt.Sprintf("is a %s, which the metadata do not know of here", x.Kind)})
	case byWriter && c.Nonce != (fragment.Nonce{}) && x.Head.Nonce != c.Nonce:
		c.report(Problem{Kind: KindMismatch, Object: x.Key, Detail: fmt.Sprintf("has nonce %s, the chain's writer has %s: another process wrote it", x.Head.Nonce, c.Nonce)})
	}
}

// recheck reads an object once more if it seems damaged. It returns nil if the object need not exist any more.
func (c *partCheck) recheck(ctx context.Context, x *segment.Scanned) (*segment.Scanned, error) {
	damaged := x.Damage != nil
	for _, s := range x.Contents {
		damaged = damaged || s.Err != nil
	}
	if !damaged || c.Sure == nil {
		return x, nil
	}
	must, err := c.Sure(ctx)
	if !must || err != nil {
		return nil, err
	}
	for x, err := range c.scan(ctx, x.N, x.N+1) {
		return x, err
	}
	return nil, nil // not reached: the scan yields one result
}

func (c *partCheck) report(p Problem) {
	if p.Objects == 1 {
		p.Objects = 0
	}
	c.found = append(c.found, p)
}

// batches implements sink: each was checked when it was read.
func (c *partCheck) batches(*position, uint64, []fragment.Batch) {}

// lost implements sink.
func (c *partCheck) lost(st *position, from, to fragment.LSN, at []*loss) {
	p := Problem{Kind: KindHole, Object: fragment.ChainPrefix(c.Chain.Epoch), Detail: "goes on behind these entries, which are nowhere"}
	if len(at) > 0 {
		first := at[0]
		p = Problem{Kind: kindOf(first.err), Object: first.key, Objects: first.count, Detail: reason(first.err)}
		for _, l := range at {
			if c.attributed[l] == nil || l == first {
				c.attributed[l] = first
			}
		}
	}
	p.Log, p.From, p.To = st.log, from, to
	p.Chain, p.Attachment = c.Chain.Epoch, st.attachment
	c.report(p)
}

// duplicate implements sink.
func (c *partCheck) duplicate(st *position, n uint64, from, to fragment.LSN) {
	c.report(Problem{
		Kind: KindDouble, Object: fragment.ChainKey(c.Chain.Epoch, n), Log: st.log,
		From: from, To: to, Detail: "holds entries that are also stored elsewhere",
	})
}
