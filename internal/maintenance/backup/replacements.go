package backup

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// A dead object may hold entries that a log still keeps. Its replacement then has them too: a pack, or the base of a
// cleaned log. A replacement can be damaged after it was copied, so a collect.Review reads it again before a run deletes.

// lostReplacement ends a sweep before it has deleted anything. It is the key of the object.
type lostReplacement string

func (l lostReplacement) Error() string { return string(l) + " is damaged or missing" }

// waiver is the collect.Waiver of a copy.
type waiver struct {
	now       *fsm.State // the cluster's
	marked    map[string]bool
	committed bool // a run has copied now and has found no damage, so no marked loss counts
}

func (w waiver) WaivesIndex(e fragment.Epoch, key string) bool {
	chain, known := w.now.Chain(e)
	retired := known && chain.Retired
	return retired || w.committed && w.marked[key] || fsm.ObjectLossAccepted(w.now, key)
}

func (w waiver) WaivesRow(e fragment.Epoch, r chainmeta.Row) bool {
	marked := w.marked[r.Object().Key(e)]
	if w.committed && marked {
		return true
	}
	// A base counts although no log keeps it any more, because its entries live on in the next one.
	kept, accepted := keptRanges(w.now, e, r)
	return len(kept) == 0 && (accepted || marked || r.Lost)
}

// sweptState returns the newest state up to a point whose garbage the copy is known to lack; nil if there is none.
func (c *Config) sweptState(ctx context.Context, point *fsm.State) (*fsm.State, error) {
	id := checkpoint.Of(point)
	if c.swept == id.Index {
		return point, nil
	}
	if c.swept > 0 && c.swept < id.Index {
		s, err := c.readCheckpoint(ctx, checkpoint.ID{Incarnation: id.Incarnation, Index: c.swept})
		if !errs.Damaged(err) {
			return s, err
		}
	}
	// A sweep deletes the checkpoints before its own.
	all, err := checkpoint.List(ctx, c.Target)
	if err != nil || len(all) == 0 || all[0].Compare(id) >= 0 {
		return nil, err
	}
	s, err := c.readCheckpoint(ctx, all[0])
	if errs.Damaged(err) {
		return nil, nil
	}
	return s, err
}
