package scrub

import (
	"context"
	"errors"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/offline"
)

// checkCompacted checks a compacted cut: both copies of its index, then the fragments and
// packs that the index lists.
func (v *visit) checkCompacted(ctx context.Context, c *fsm.Chain, cut fragment.Cut) error {
	named := func(c *fsm.Chain) bool { return names(c, cut.Index) }
	p := offline.CompactedPart{Chain: v.x.cfg.Chain(c), Cut: cut, Sure: v.unlessReplaced(named)}
	if v.seen != cut.Index {
		index, problems, err := p.CheckIndex(ctx, v.x.store)
		if err == nil {
			err = v.report(ctx, named, v.x.recheckCompactedIndex(p.Chain, cut), problems...)
		}
		if err != nil {
			return err
		}
		v.seen, v.after = cut.Index, index
	}
	if v.after != nil {
		rest := *v.after
		rest.Objects = v.unchecked()
		problems, next, err := p.Check(ctx, v.x.store, &rest, 0)
		if unsure := v.report(ctx, named, v.x.recheckObjects(p.Chain, 0), problems...); unsure != nil {
			return errors.Join(unsure, err)
		}
		v.markChecked(rest.Objects[:next])
		if err != nil {
			return err
		}
	}
	v.x.progress.looked(cut.To - v.at)
	v.at, v.before, v.after = cut.To, v.after, nil
	return nil
}

// unchecked returns the objects of the current compacted cut that this visit has not read.
// The compactor may rewrite a large cut more often than the scrub gets through it, so the
// position in a cut is a set of objects, not a place in one index.
func (v *visit) unchecked() []fragment.IndexObject {
	return slices.DeleteFunc(slices.Clone(v.after.Objects), func(o fragment.IndexObject) bool { return v.checked[o.ID] })
}

func (v *visit) markChecked(objects []fragment.IndexObject) {
	if v.checked == nil {
		v.checked = make(map[fragment.ObjectID]bool)
	}
	for _, o := range objects {
		v.checked[o.ID] = true
	}
}
