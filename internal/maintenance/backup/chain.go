package backup

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/chainmeta"
	"github.com/wpd-io/wpd/segment"
)

// directoryBytesPerRow is about what a slice adds to its fragment's directory, with the state of its log.
const directoryBytesPerRow = 256

func cutsEnd(c *fsm.Chain) uint64 {
	if len(c.Cuts) == 0 {
		return 1
	}
	return c.Cuts[len(c.Cuts)-1].To
}

// cutsOf returns the chain's cuts and, as a last one that may be empty, the rest up to its seal.
func cutsOf(c *fsm.Chain) []segment.Cut {
	all := chainmeta.Cuts(c.Cuts)
	if c.State == fsm.ChainSealed && !c.Retired {
		all = append(all, *chainmeta.Sealed(c))
	}
	return all
}

// copyChain copies all of a chain but its tail.
func (p *pass) copyChain(ctx context.Context, c *fsm.Chain) error {
	cuts := cutsOf(c)
	copied := make(map[segment.Cut]bool)
	sizes := make([]uint64, len(cuts))
	p.sizes[uint64(c.Epoch)] = sizes
	if was := p.previous.chain(c.Epoch); was != nil && p.previous.describes(was) {
		for _, cut := range cutsOf(was) {
			copied[cut] = true
		}
		p.previous.copySizes(sizes, cuts, was)
		if was.State == fsm.ChainSealed && !slices.ContainsFunc(cuts, func(cut segment.Cut) bool { return !copied[cut] }) {
			p.count(0, 0, uint64(len(cuts)))
			return nil
		}
	}
	have, err := p.list(ctx, c)
	if err != nil {
		return err
	}
	// A chain that was never written may have no opening.
	opening := object{epoch: c.Epoch, kinds: []fragment.Kind{fragment.KindOpening}, optional: c.Retired || max(cutsEnd(c), c.Seal.At, p.tails[uint64(c.Epoch)]) == 1}
	if err := p.need(ctx, have, opening); err != nil {
		return err
	}
	missing := slices.DeleteFunc(slices.Clone(cuts), func(cut segment.Cut) bool { return copied[cut] })
	defer p.readAhead(ctx, have.indexKeys(missing))()
	for i, cut := range cuts {
		if !copied[cut] {
			if sizes[i], err = p.copyCut(ctx, have, cuts[:i+1]); err != nil {
				return err
			}
		}
		p.count(0, 0, 1)
	}
	if c.State != fsm.ChainSealed {
		return nil
	}
	seal := object{epoch: c.Epoch, id: fragment.ObjectID{N: c.Seal.At}, kinds: []fragment.Kind{fragment.KindSeal}, optional: c.Retired}
	// If the source lost the end of the chain before it was sealed, an earlier tail has taken the seal's key.
	if last := p.begun.Backup; have.has(seal.id) && (last == nil || !last.sealed(c.Epoch)) {
		l, err := p.load(ctx, p.Target, dataObject(c.Epoch, seal.id, nil))
		if err != nil {
			return err
		}
		if l.damage == nil {
			return refuse("the target has a fragment at %s, which the cluster's bucket has lost and replaced with a seal; keep the target"+elsewhere, seal.key())
		}
	}
	return p.need(ctx, have, seal)
}

// copyCut copies the index of the last of cuts, and the objects that the cut keeps. It returns the size of their entries.
func (p *pass) copyCut(ctx context.Context, have *inventory, cuts []segment.Cut) (size uint64, _ error) {
	x, err := p.copyIndex(ctx, have, cuts)
	if err != nil {
		return 0, err
	}
	_, unsealed := p.tails[uint64(have.epoch)]
	for _, s := range x.States {
		p.reachInCut(s.Log, s.Attachment, s.End)
		if unsealed {
			p.latest[logOnChain{s.Log, have.epoch}] = s.Attachment
		}
	}
	for _, l := range x.Logs {
		for _, r := range l.Rows {
			p.reachInCut(l.Log, l.Attachment, r.End())
		}
	}
	cut := cuts[len(cuts)-1]
	if p.ofCluster {
		p.checkRows(have.epoch, cut, x)
	}
	for _, o := range objectsOf(have.epoch, cut, x) {
		hasSlices := slices.ContainsFunc(o.rows, func(r row) bool { return !r.Lost })
		o.mayBeGap = p.ofCluster && !unsealed && !cut.Compacted() && x.To > 0 && !hasSlices
		if err := p.need(ctx, have, o); err != nil {
			return 0, err
		}
		for _, r := range o.rows {
			size += uint64(r.Length)
		}
	}
	return size, nil
}

// objectsOf returns the fragments and packs that a cut keeps. x is its index, which is empty if it is lost.
func objectsOf(e fragment.Epoch, cut segment.Cut, x *fragment.Index) (all []object) {
	rows := make(map[fragment.ObjectID][]row)
	for _, l := range x.Logs {
		for _, r := range l.Rows {
			// The seal's index keeps its rows when its range is compacted.
			if cut.Compacted() || r.N >= cut.From {
				rows[r.Object()] = append(rows[r.Object()], row{l.Log, l.Attachment, r})
			}
		}
	}
	if cut.Compacted() {
		for _, kept := range x.Objects {
			o := dataObject(e, kept.ID, rows[kept.ID])
			o.size = int(kept.Bytes)
			all = append(all, o)
			delete(rows, kept.ID)
		}
		// The other rows name gaps, or fragments that were lost before the compaction.
		for id := range rows {
			o := dataObject(e, id, nil)
			o.optional = true
			o.size = fragment.ObjectBytesMax
			all = append(all, o)
		}
		return all
	}
	for n := cut.From; n < cut.To; n++ {
		id := fragment.ObjectID{N: n}
		o := dataObject(e, id, rows[id])
		for _, r := range o.rows {
			o.size += int(r.Length) + directoryBytesPerRow
		}
		if x.To == 0 { // the index is lost
			o.size = fragment.ObjectBytesMax
		}
		all = append(all, o)
	}
	return all
}
