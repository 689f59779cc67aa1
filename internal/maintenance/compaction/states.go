package compaction

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/segment/checked"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// secureStates makes sure that the producers at the end of a run of new cuts outlive its fragments,
// which are all that a lost state part can be rebuilt from. It reports false if the run must stay as it is.
func (p *pass) secureStates(ctx context.Context, r *run) (bool, error) {
	if r.compacted || len(r.stateParts) == 0 {
		return true, nil
	}
	cuts := r.chain.Compactable()
	first := slices.IndexFunc(cuts, func(c fragment.Cut) bool { return c.From == r.from })
	lost, err := p.lostStateParts(ctx, r, cuts[:first])
	if err == nil && len(lost) > 0 {
		err = p.restoreStateParts(ctx, r, cuts[:first+r.cuts], lost)
	}
	if errs.Damaged(err) {
		return false, p.skip(ctx, r.chain, err)
	}
	return err == nil, err
}

// lostStateParts returns the positions of the run's state parts that have no intact copy. It leaves out those
// that a compacted cut just before the run has too: their fragments are gone, and they can be most of the states.
func (p *pass) lostStateParts(ctx context.Context, r *run, before []fragment.Cut) (lost []int, err error) {
	shared := make(map[checked.PartID]bool)
	if n := len(before); n > 0 && before[n-1].Compacted() {
		x, err := indexstore.Open(ctx, p.cfg.Store, before[n-1].Index)
		if err != nil && !errs.Damaged(err) { // without that index, every part is read
			return nil, err
		}
		for _, part := range x.Root.StateParts() {
			shared[part.ID] = true
		}
	}
	for i, part := range r.stateParts {
		if shared[part.ID] {
			continue
		}
		if err := p.wait(ctx, part.Size()); err != nil {
			return nil, err
		}
		_, err := indexstore.ReadPart(ctx, p.cfg.Store, r.chain.Epoch, part.ID)
		if errs.Damaged(err) {
			lost = append(lost, i)
		} else if err != nil {
			return nil, err
		}
	}
	return lost, nil
}

// restoreStateParts stores lost parts under their old keys, because later cuts and the seal may share them.
// cuts end with the run.
func (p *pass) restoreStateParts(ctx context.Context, r *run, cuts []fragment.Cut, lost []int) error {
	if err := p.overtaken(ctx, r.chain); err != nil {
		return err
	}
	id := segment.Chain{Cluster: r.cluster, Epoch: r.chain.Epoch, Window: uint64(r.chain.Window)}
	x, err := segment.ReadIndex(ctx, p.cfg.Store, id, cuts)
	if err != nil {
		return err
	}
	w := indexstore.Writer{Cluster: id.Cluster, Epoch: id.Epoch, Create: p.cfg.Store.Create}
	for _, i := range lost {
		part := r.stateParts[i].ID
		if err := w.RestoreStates(ctx, x.States, r.stateParts, i); err != nil {
			return fmt.Errorf("rebuild an index part: %w", err)
		}
		if _, err := indexstore.ReadPart(ctx, p.cfg.Store, id.Epoch, part); err != nil {
			return fmt.Errorf("%w; delete a damaged copy, so that it can be rebuilt", err)
		}
		p.cfg.Logger.Warn("rebuilt a lost index part from the fragments", "key", part.Keys(id.Epoch)[0])
	}
	return nil
}
