package backup

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// copyChain copies all of a chain but its tail.
func (p *pass) copyChain(ctx context.Context, c *fsm.Chain) error {
	cuts := chainmeta.AllCuts(c)
	copied := make(map[fragment.Cut]bool)
	sizes := make([]uint64, len(cuts))
	p.sizes[uint64(c.Epoch)] = sizes
	if was := p.previous.chain(c.Epoch); was != nil && p.previous.describes(was) {
		for _, cut := range chainmeta.AllCuts(was) {
			copied[cut] = true
		}
		p.previous.copySizes(sizes, cuts, was)
		if was.State == fsm.ChainSealed && !slices.ContainsFunc(cuts, func(cut fragment.Cut) bool { return !copied[cut] }) {
			p.count(0, 0, uint64(len(cuts)))
			return nil
		}
	}
	have, err := p.list(ctx, c)
	if err != nil {
		return err
	}
	opening := chainmeta.Opening(c, p.tails[uint64(c.Epoch)])
	if err := p.need(ctx, have, opening, false); err != nil {
		return err
	}
	missing := slices.DeleteFunc(slices.Clone(cuts), func(cut fragment.Cut) bool { return copied[cut] })
	defer p.readAhead(ctx, have.indexKeys(missing))()
	for i, cut := range cuts {
		if !copied[cut] {
			if sizes[i], err = p.copyCut(ctx, have, cuts[:i+1]); err != nil {
				return err
			}
		}
		p.count(0, 0, 1)
	}
	seal, sealed := chainmeta.Seal(c)
	if !sealed {
		return nil
	}
	// If the source lost the end of the chain before it was sealed, an earlier tail has taken the seal's key.
	if last := p.begun.Backup; have.has(seal.ID) && (last == nil || !last.sealed(c.Epoch)) {
		l, err := p.load(ctx, p.Target, chainmeta.Data(c.Epoch, seal.ID))
		if err != nil {
			return err
		}
		if l.damage == nil {
			return refuse("the target has a fragment at %s, which the cluster's bucket has lost and replaced with a seal; keep the target"+elsewhere, seal.Key())
		}
	}
	return p.need(ctx, have, seal, false)
}

// copyCut copies the index of the last of cuts, and the objects that the cut keeps. It returns the size of their entries.
func (p *pass) copyCut(ctx context.Context, have *inventory, cuts []fragment.Cut) (size uint64, _ error) {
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
	for _, o := range chainmeta.Objects(have.epoch, cut, x) {
		hasSlices := slices.ContainsFunc(o.Rows, func(r chainmeta.Row) bool { return !r.Lost })
		mayBeGap := p.ofCluster && !unsealed && !cut.Compacted() && x.To > 0 && !hasSlices
		if err := p.need(ctx, have, o, mayBeGap); err != nil {
			return 0, err
		}
		for _, r := range o.Rows {
			size += uint64(r.Length)
		}
	}
	return size, nil
}
