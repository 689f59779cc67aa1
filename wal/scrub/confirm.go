package scrub

import (
	"context"
	"errors"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/wal/offline"
)

// errReplaced ends a step whose segment was compacted or retired while it was read. The
// next step looks at what took its place.
var errReplaced = errors.New("the segment was replaced")

// stillNeeded returns a function that is called after damage was seen. It reports whether the current metadata still
// needs what was read: an object that was collected is not missing.
func (v *visit) stillNeeded(still func(*fsm.Chain) bool) func(ctx context.Context) (bool, error) {
	return func(ctx context.Context) (bool, error) {
		if err := v.x.confirm(ctx); err != nil {
			return false, err
		}
		var c *fsm.Chain
		var used checkpoint.ID
		v.x.cfg.Meta.View(func(m *fsm.State) {
			c, _ = m.Chain(v.epoch)
			used = checkpoint.Of(m)
		})
		if c == nil || c.Retired || !still(c) {
			return false, nil
		}
		err := checkpoint.CheckFresh(ctx, v.x.store, used)
		return err == nil, err
	}
}

// unlessReplaced is stillNeeded, with errReplaced instead of false.
func (v *visit) unlessReplaced(still func(*fsm.Chain) bool) func(ctx context.Context) (bool, error) {
	return func(ctx context.Context) (bool, error) {
		must, err := v.stillNeeded(still)(ctx)
		if !must && err == nil {
			err = errReplaced
		}
		return must, err
	}
}

// report records problems, if what they are about is still needed after the last read.
func (v *visit) report(ctx context.Context, still func(*fsm.Chain) bool, again recheck, problems ...offline.Problem) error {
	if len(problems) == 0 {
		return nil
	}
	if _, err := v.unlessReplaced(still)(ctx); err != nil {
		return err
	}
	for _, p := range problems {
		p.Chain = v.epoch
		v.x.found(again, p)
	}
	return nil
}

// names says whether the metadata name an index object.
func names(c *fsm.Chain, ref fragment.IndexRef) bool {
	return c.State == fsm.ChainSealed && c.Seal.Index == ref ||
		slices.ContainsFunc(c.Cuts, func(x fragment.Cut) bool { return x.Index == ref })
}

// uncompacted reports whether no compacted cut overlaps the stretch.
func (t stretch) uncompacted(c *fsm.Chain) bool {
	return !slices.ContainsFunc(c.Cuts, func(x fragment.Cut) bool { return x.From < t.to && t.from < x.To && x.Compacted() })
}
