package offline

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// Checkpoint says which checkpoint of the metadata a Bucket started from.
type Checkpoint struct {
	// Key is that of its manifest; "" if the bucket has none that can be read. It is "metadata/"
	// if the records of a stateless node continue the checkpoint.
	Key string
	// Damage says which newer metadata are not used, and why: a checkpoint, the records of a stateless node, or both.
	// It is nil if there are none.
	Damage error
}

// Checkpoint returns the checkpoint that b knows deletions, trims and settings from.
func (b *Bucket) Checkpoint() Checkpoint { return b.checkpoint }

// ErrNoCheckpoint means that objects are missing from a bucket that may have been collected, and that no checkpoint
// says which of them were garbage. It matches fragment.ErrCorrupt.
var ErrNoCheckpoint = fmt.Errorf("%w: no checkpoint can be read, so collected objects cannot be distinguished from lost ones", fragment.ErrCorrupt)

// loadMetadata sets b.meta from the newest readable checkpoint and the records after it, or from Options.Metadata if
// those are at least as new.
func (b *Bucket) loadMetadata(ctx context.Context) error {
	b.meta, b.checkpoint = metadata{}, Checkpoint{}
	listed, err := checkpoint.List(ctx, b.store)
	if err == nil && len(listed) > 0 {
		err = b.loadCheckpoint(ctx)
		if errs.Damaged(err) {
			// The staleness check must not wait for checkpoints that cannot be read.
			b.meta.id, b.checkpoint.Damage, err = listed[len(listed)-1], err, nil
		}
	}
	if damage := b.checkpoint.Damage; damage != nil {
		b.checkpoint.Damage = fmt.Errorf("the newest checkpoint is not used: %w", damage)
	}
	if err == nil {
		err = b.loadRunMetadata(ctx)
	}
	if err == nil {
		err = b.loadRecords(ctx)
	}
	if err == nil && b.opts.Metadata != nil {
		b.opts.Metadata(func(s *fsm.State) {
			if checkpoint.Of(s).Compare(b.meta.id) >= 0 {
				b.meta = metadataOf(s)
				b.meta.view = b.opts.Metadata
			}
		})
	}
	return err
}

func (b *Bucket) loadCheckpoint(ctx context.Context) error {
	s, skipped, err := checkpoint.Newest(ctx, b.store)
	if s == nil {
		return err
	}
	return b.useCheckpoint(s, skipped)
}

func (b *Bucket) useCheckpoint(s *fsm.State, skipped error) error {
	if err := b.ownCheckpoint(s); err != nil {
		return err
	}
	b.cluster, b.meta = s.Cluster().ID, metadataOf(s)
	b.meta.state = s
	b.checkpoint = Checkpoint{Key: b.meta.id.Key(), Damage: skipped}
	return nil
}

// ownCheckpoint refuses a checkpoint of another cluster.
func (b *Bucket) ownCheckpoint(s *fsm.State) error {
	if id := s.Cluster().ID; !b.cluster.IsZero() && id != b.cluster {
		return &fragment.CorruptError{Object: checkpoint.Of(s).Key(), Reason: fmt.Sprintf("it is of cluster %s, the bucket is of cluster %s", id, b.cluster)}
	}
	return nil
}

// checkDescribed returns ErrNoCheckpoint if there are no metadata, a chain has holes, and
// the guard, packs or parts of checkpoints show that a collector may have made them.
func (b *Bucket) checkDescribed(ctx context.Context) error {
	i := slices.IndexFunc(b.chains, func(c *chain) bool { return c.holes || c.end <= c.durable() })
	if b.meta.chains != nil || i < 0 {
		return nil
	}
	if collected, err := checkpoint.MayBeCollected(ctx, b.store); err != nil || !collected {
		return err
	}
	return fmt.Errorf("objects of chain %d are missing: %w; write a new checkpoint with wpd gc run, or run wpd cluster recover if no node starts",
		uint64(b.chains[i].epoch), ErrNoCheckpoint)
}

// reopen returns a newer view of the bucket than stale, which is b or an earlier result of reopen.
func (b *Bucket) reopen(ctx context.Context, stale *Bucket) (*Bucket, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.newer == nil || b.newer == stale {
		newer, err := Open(ctx, b.store, Options{Metadata: b.opts.Metadata, Keys: b.opts.Keys})
		if err != nil {
			return nil, err
		}
		b.newer = newer
	}
	return b.newer, nil
}

// checkpoints verifies the checkpoints that a recovery may start from.
func (v *verifier) checkpoints(ctx context.Context) error {
	ordinary, err := v.newestCheckpoints(ctx, v.store, "")
	if err != nil {
		return err
	}
	var newest checkpoint.ID
	if len(ordinary) > 0 {
		newest = ordinary[len(ordinary)-1]
	}
	if run := v.Bucket.run; run != nil {
		if id := (checkpoint.ID{Incarnation: run.Incarnation, Index: run.RaftIndex}); newest.Compare(id) < 0 {
			v.r.problem(Problem{Kind: KindMissing, Object: id.Key(), Detail: fmt.Sprintf("is not there; it is the checkpoint of %s", run)})
		}
	} else if len(ordinary) == 0 && v.meta.collection.Point > 0 {
		v.r.problem(Problem{Kind: KindMissing, Object: checkpoint.Prefix, Detail: "holds no checkpoint, though garbage was collected: the bucket alone cannot be read, and a recovery would lack names and settings"})
	}
	_, err = v.newestCheckpoints(ctx, checkpoint.InterimAfter(v.store, newest), checkpoint.InterimPrefix)
	return err
}

// newestCheckpoints verifies and returns the two newest checkpoints of a store whose keys begin with root.
func (v *verifier) newestCheckpoints(ctx context.Context, store checkpoint.Store, root string) ([]checkpoint.ID, error) {
	var listed []checkpoint.ID
	var problems []Problem
	for first := true; first || len(problems) > 0; first = false {
		all, err := checkpoint.List(ctx, store)
		if err != nil {
			return nil, err
		}
		usable := all[max(len(all)-2, 0):]
		if len(usable) == 2 && usable[0].Incarnation < usable[1].Incarnation { // a recovery has replaced it
			usable = usable[1:]
		}
		if !first && slices.Equal(usable, listed) {
			break // the listing is unchanged, so collection does not explain the problems
		}
		listed, problems = usable, nil
		for _, id := range listed {
			s, err := checkpoint.Read(ctx, store, id, nil)
			if err == nil {
				err = v.ownCheckpoint(s)
			}
			switch {
			case errs.Damaged(err) || isNewer(err):
				problems = append(problems, Problem{Kind: kindOf(err), Object: root + id.Key(), Detail: "the checkpoint cannot be read: " + err.Error()})
			case err != nil:
				return nil, err
			}
		}
	}
	for _, p := range problems {
		v.r.problem(p)
	}
	return listed, nil
}

func isStale(err error) bool { return errors.Is(err, checkpoint.ErrStale) }
