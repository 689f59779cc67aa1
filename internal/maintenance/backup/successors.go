package backup

import (
	"context"
	"errors"
	"slices"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/storage/checkpoint"
	"github.com/wpd-io/wpd/internal/storage/indexstore"
	"github.com/wpd-io/wpd/segment"
)

// A dead object may hold entries that a log still keeps. Its successor then has them too: the pack that replaced it, or
// the base of a cleaned log. A successor can be damaged after it was copied, so it is read again just before a sweep
// deletes what it replaced. That is once for a pack.

// successorCheck reads the successors of the objects that are dead in one state, and were not in an earlier one.
type successorCheck struct {
	store      segment.Store
	since, at  *fsm.State // since is nil if it is not known
	now        *fsm.State // the cluster's; it says which entries are kept, and which losses are accepted
	marked     map[string]bool
	committed  bool // a run has copied now, and has found no damage
	everything bool // read all objects of at's cuts

	bases   map[fragment.LogID]bool
	workers *errgroup.Group
	memory  *semaphore.Weighted
}

// lostSuccessor ends a successorCheck. It is the key of the object.
type lostSuccessor string

func (l lostSuccessor) Error() string { return string(l) + " is damaged or missing" }

// firstLoss returns the key of a successor that is damaged or missing; "" if there is none.
func (c *successorCheck) firstLoss(ctx context.Context) (string, error) {
	if err := c.chooseBases(ctx); err != nil {
		return "", err
	}
	c.memory = semaphore.NewWeighted(bytesAtOnce)
	c.workers, ctx = errgroup.WithContext(ctx)
	c.workers.SetLimit(requestsAtOnce + 1)
	c.workers.Go(func() error { return c.walk(ctx) })
	err := c.workers.Wait()
	if lost, ok := errors.AsType[lostSuccessor](err); ok {
		return string(lost), nil
	}
	return "", err
}

// chooseBases sets c.bases to those that are new, or whose input or earlier base may be about to go.
func (c *successorCheck) chooseBases(ctx context.Context) error {
	c.bases = make(map[fragment.LogID]bool)
	var older []fragment.LogID
	for base := range c.at.Logs(fsm.BasePrefix) {
		isNew := c.since == nil || base.ID > c.since.HighestLog() || c.since.BaseUser(base.ID) == nil && c.at.BaseUser(base.ID) != nil
		if isNew {
			c.bases[base.ID] = true
		} else {
			older = append(older, base.ID)
		}
	}
	if len(older) == 0 {
		return nil
	}
	// Nothing tells whose base a deleted log was, if any. But the base that replaced it has a higher id.
	firstDeleted := c.at.HighestLog()
	for was := range c.since.Chains() {
		for _, cut := range replacedCuts(was, c.at) {
			x, _, err := indexstore.ReadRows(ctx, c.store, indexstore.Ref(cut.Index))
			if errs.Damaged(err) {
				firstDeleted = 0
				continue
			}
			if err != nil {
				return err
			}
			for _, rows := range x.Logs {
				_, live := c.at.Floor(rows.Log, rows.Attachment)
				switch l, exists := c.at.Log(rows.Log); {
				case !exists && !live:
					firstDeleted = min(firstDeleted, rows.Log)
				case exists && l.Base != nil && len(rows.Rows) > 0 && rows.Rows[0].First < l.First:
					c.bases[l.Base.ID()] = true
				}
			}
		}
	}
	for _, id := range older {
		if id > firstDeleted {
			c.bases[id] = true
		}
	}
	return nil
}

// replacedCuts returns the cuts of a chain that are compacted or dropped in a later state.
func replacedCuts(was *fsm.Chain, later *fsm.State) []segment.Cut {
	is, known := later.Chain(was.Epoch)
	if !known {
		return nil
	}
	stays := make(map[segment.Cut]bool)
	var compactedEnd uint64
	for _, cut := range cutsOf(is) {
		stays[cut] = true
		if cut.Compacted() {
			compactedEnd = cut.To
		}
	}
	return slices.DeleteFunc(cutsOf(was), func(cut segment.Cut) bool {
		return stays[cut] || cut.Index.Key == "" || cut.From >= compactedEnd && !is.Retired
	})
}

func (c *successorCheck) walk(ctx context.Context) error {
	// A base that is younger than c.since is only in new cuts.
	inNewCuts := make(map[fragment.Epoch]bool)
	inAnyCut := make(map[fragment.Epoch]bool)
	for id := range c.bases {
		base, exists := c.at.Log(id)
		if !exists {
			continue
		}
		for _, x := range base.AllExtents() {
			inNewCuts[x.Epoch] = true
			if c.since != nil && id <= c.since.HighestLog() {
				inAnyCut[x.Epoch] = true
			}
		}
	}
	for chain := range c.at.Chains() {
		old, firstJob := c.before(chain.Epoch)
		for _, cut := range cutsOf(chain) {
			mayHaveSuccessors := inAnyCut[chain.Epoch] || !old[cut] && (cut.Compacted() || inNewCuts[chain.Epoch])
			if cut.Index.Key == "" || !mayHaveSuccessors && !c.everything {
				continue
			}
			if err := c.checkCut(ctx, chain.Epoch, cut, firstJob); err != nil {
				return err
			}
		}
	}
	return nil
}

// before returns the cuts that a chain has in c.since, and the first compaction that can have ended after that.
func (c *successorCheck) before(e fragment.Epoch) (map[segment.Cut]bool, fragment.Job) {
	if c.since == nil {
		return nil, fragment.Job{}
	}
	was, known := c.since.Chain(e)
	if !known {
		return nil, fragment.Job{}
	}
	cuts := make(map[segment.Cut]bool)
	for _, cut := range cutsOf(was) {
		cuts[cut] = true
	}
	return cuts, firstJobAfter(c.since, was)
}

func (c *successorCheck) checkCut(ctx context.Context, e fragment.Epoch, cut segment.Cut, firstJob fragment.Job) error {
	x, _, err := indexstore.ReadRows(ctx, c.store, indexstore.Ref(cut.Index))
	switch chain, known := c.now.Chain(e); {
	case err == nil:
	case !errs.Damaged(err):
		return err
	case c.ended(cut.Index.Key) || known && chain.Retired:
		return nil
	default:
		return lostSuccessor(cut.Index.Key)
	}
	for _, r := range lostRowsOf(cut, x) {
		if lost, _ := keptRanges(c.now, e, r); len(lost) > 0 && !c.committed {
			return lostSuccessor(r.Object().Key(e))
		}
	}
	for _, o := range objectsOf(e, cut, x) {
		isNewPack := !o.id.Job.IsZero() && o.id.Job.Compare(firstJob) >= 0
		ofBase := slices.ContainsFunc(o.rows, func(r row) bool { return c.bases[r.log] })
		if o.optional || !isNewPack && !ofBase && !c.everything || c.ended(o.key()) {
			continue
		}
		// The entries of a base live on in the next one.
		if kept, _ := keptRanges(c.now, e, o.rows...); len(kept) == 0 && (!ofBase || c.marked[o.key()]) {
			continue
		}
		weight := int64(min(o.size, bytesAtOnce))
		if err := c.memory.Acquire(ctx, weight); err != nil {
			return context.Cause(ctx)
		}
		c.workers.Go(func() error {
			defer c.memory.Release(weight)
			l, err := load(ctx, c.store, c.at.Cluster().ID, o)
			if err == nil && l.damage != nil {
				return lostSuccessor(o.key())
			}
			return err
		})
	}
	return nil
}

// ended reports whether an object is known to be lost, and that loss no longer counts.
func (c *successorCheck) ended(key string) bool {
	return c.committed && c.marked[key] || fsm.ObjectLossAccepted(c.now, key)
}

// firstJobAfter returns the first compaction of a chain that can end after a state.
func firstJobAfter(s *fsm.State, c *fsm.Chain) fragment.Job {
	if running := c.Compaction.Job; !running.IsZero() {
		return running
	}
	return fragment.Job(checkpoint.Of(s))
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
