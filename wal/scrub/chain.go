package scrub

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/offline"
)

// visit checks a chain, or a part of it, segment by segment. Each segment is looked up in the metadata when its turn
// comes, because cuts may be merged or compacted, and the chain sealed or retired, in the meantime.
type visit struct {
	x      *Scrubber
	epoch  fragment.Epoch
	at, to uint64            // objects [at, to) are left, and the rest of the last one's segment
	before *fragment.Index   // the index that ends at object at; nil: unknown
	after  *fragment.Index   // the index of the segment that contains at; nil: unknown
	seen   fragment.IndexRef // the last index that was read or given up on
	listed bool              // the chain's listing was done or given up on

	checked map[fragment.ObjectID]bool // objects of compacted cuts that were read or given up on
}

// stretch is a segment or the open part of a chain, as the metadata and the chain's writer describe it.
type stretch struct {
	from, to uint64 // objects [from, to), the seal included
	sealed   bool
	index    *fragment.IndexRef // nil: it has none yet
	// compacted is the whole cut if it is compacted: its objects have no order.
	compacted *fragment.Cut
}

// left says whether there is anything left to look at.
func (v *visit) left() bool { return v.at < v.to || !v.listed }

// step checks the next segment. After the last one, it looks for keys that are not wpd's. It may be called again after
// an error.
func (v *visit) step(ctx context.Context) error {
	c, t, ok := v.next()
	var err error
	switch {
	case !ok:
		v.before, v.after, v.checked = nil, nil, nil // the pass keeps all visits
		return v.strays(ctx)
	case t.compacted != nil:
		err = v.checkCompacted(ctx, c, *t.compacted)
	default:
		err = v.check(ctx, c, t)
	}
	if errors.Is(err, errReplaced) {
		v.seen, v.after = fragment.IndexRef{}, nil
		return nil
	}
	return err
}

// skip moves past the index, object or listing that step can't read.
func (v *visit) skip() {
	_, t, ok := v.next()
	switch {
	case !ok:
		v.listed = true
	case t.index != nil && v.seen != *t.index:
		v.seen, v.after = *t.index, nil
	case t.compacted != nil && v.after != nil && len(v.unchecked()) > 0:
		v.markChecked(v.unchecked()[:1])
	case t.compacted != nil:
		v.at, v.before, v.after = t.to, nil, nil
	default:
		v.at, v.before = v.at+1, nil
	}
}

// next is the segment that comes next; false: there is none.
func (v *visit) next() (*fsm.Chain, stretch, bool) {
	c, ok := v.x.chainMeta(v.epoch)
	if ok && !c.Retired && v.at < v.to {
		if t, ok := v.x.stretch(c, v.at); ok {
			if t.index == nil {
				t.to = min(t.to, v.to)
			}
			return c, t, true
		}
	}
	v.at = v.to
	return nil, stretch{}, false
}

func (v *visit) strays(ctx context.Context) error {
	if v.listed {
		return nil
	}
	keys, err := offline.Strays(ctx, v.x.store, v.epoch)
	if err != nil {
		return err
	}
	for _, key := range keys {
		v.x.found(nil, offline.Foreign(key, "no object of a chain has such a key"))
	}
	v.listed = true
	return nil
}

// check checks the rest of a segment. It reads the index first, which says what the objects hold. After an error, the
// visit continues past the objects already checked.
func (v *visit) check(ctx context.Context, c *fsm.Chain, t stretch) (err error) {
	x := v.x
	chain := x.cfg.Chain(c)
	if t.index != nil && v.seen != *t.index {
		named := func(c *fsm.Chain) bool { return names(c, *t.index) }
		index, problem, err := offline.CheckIndex(ctx, x.store, chain, *t.index, v.stillNeeded(named))
		if problem != nil {
			err = v.report(ctx, named, x.recheckIndex(chain, *t.index), *problem)
		}
		if err != nil {
			return err
		}
		v.seen, v.after = *t.index, index
		x.progress.looked(1)
	}
	p := offline.Part{
		Chain: chain, From: t.from, To: t.to, Sealed: t.sealed, Nonce: x.nonce(c), After: v.after,
		Sure: v.unlessReplaced(t.uncompacted),
	}
	if p.Before, err = v.earlier(ctx, c, t.from); err != nil {
		return err
	}
	problems, next, err := p.Check(ctx, x.store)
	if unsure := v.report(ctx, t.uncompacted, x.recheckObjects(chain, c.Seal.At), problems...); unsure != nil {
		return errors.Join(unsure, err)
	}
	x.progress.looked(next - v.at)
	v.at, v.before = next, nil
	if err == nil {
		v.before, v.after = v.after, nil
	}
	return err
}

// earlier returns the index that ends at object from. It returns nil if there is none or it is unreadable, which the
// check of its own segment reports.
func (v *visit) earlier(ctx context.Context, c *fsm.Chain, from uint64) (*fragment.Index, error) {
	if v.before != nil && v.before.To == from {
		return v.before, nil
	}
	for _, x := range c.Cuts {
		if x.To != from {
			continue
		}
		chain, ref := v.x.cfg.Chain(c), x.Index
		if x.Compacted() {
			index, _, err := offline.CompactedPart{Chain: chain, Cut: x}.CheckIndex(ctx, v.x.store)
			return index, err
		}
		index, _, err := offline.CheckIndex(ctx, v.x.store, chain, ref, v.stillNeeded(func(c *fsm.Chain) bool { return names(c, ref) }))
		return index, err
	}
	return nil, nil
}

// stretch returns the part of a chain from object n to the end of its segment. It returns false if no such object is
// known.
func (x *Scrubber) stretch(c *fsm.Chain, n uint64) (stretch, bool) {
	i := chainmeta.CutAt(c, n)
	switch {
	case i < len(c.Cuts) && c.Cuts[i].Compacted() && n == 0: // the opening is in no index
		return stretch{from: 0, to: 1}, true
	case i < len(c.Cuts) && c.Cuts[i].Compacted():
		cut := c.Cuts[i]
		return stretch{from: n, to: cut.To, index: &cut.Index, compacted: &cut}, true
	case i < len(c.Cuts):
		ref := c.Cuts[i].Index
		return stretch{from: n, to: c.Cuts[i].To, index: &ref}, true
	case c.State == fsm.ChainSealed && n < x.objectCount(c):
		ref := c.Seal.Index
		return stretch{from: n, to: x.objectCount(c), sealed: true, index: &ref}, true
	}
	to := x.objectCount(c)
	return stretch{from: n, to: to}, n < to
}

// objectCount returns the number of a chain's objects, including the seal. For an unsealed chain, only its writer knows
// it.
func (x *Scrubber) objectCount(c *fsm.Chain) uint64 {
	if c.State == fsm.ChainSealed {
		return c.Seal.At + 1
	}
	return x.cfg.Written(c.Epoch)
}

// nonce returns the nonce of the boot that wrote a chain. It is zero unless that is the node's latest boot, the only
// one whose nonce is in the metadata.
func (x *Scrubber) nonce(c *fsm.Chain) (nonce fragment.Nonce) {
	x.cfg.Meta.View(func(m *fsm.State) {
		if n, ok := m.Node(c.Node); ok && n.Boot == c.Boot {
			nonce = n.Nonce
		}
	})
	return nonce
}
