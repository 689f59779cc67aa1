package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/storage/checkpoint"
)

// The values of RecoveryReport.Base.
const (
	baseNone       = "none"
	baseSnapshot   = "snapshot"
	baseDirectory  = "data directory"
	baseCheckpoint = "checkpoint"
	baseRecords    = "records"
)

// BaseError means that none of the available metadata fits the bucket, so a recovery would
// lose entries.
type BaseError struct{ Reason string }

func (e *BaseError) Error() string { return e.Reason }

// chooseState sets the base to the newest stored state. That is never older than the
// collection point, because an older one leads to deleted objects.
func (r *Recovery) chooseState(ctx context.Context) error {
	bucket := r.config.Bucket
	// The collector writes its guard object after two checkpoints. Reading the guard first
	// ensures that the listing below includes them.
	collected, err := checkpoint.Guarded(ctx, bucket)
	if err != nil {
		return err
	}
	if r.level, err = checkpoint.Level(ctx, bucket); err != nil {
		return err
	}
	newest, damage, err := checkpoint.Newest(ctx, bucket)
	if errs.Damaged(err) {
		damage = err
	} else if err != nil {
		return err
	}
	switch {
	case r.saved != nil:
		r.state, r.base = r.saved, baseSnapshot
	case r.local != nil:
		r.state, r.base = r.local, baseDirectory
	default:
		r.state, r.base = fsm.New(), baseNone
		if res, err := r.state.Apply(1, fsm.NewInitCluster(r.me.cluster, 1)); err != nil || res.Err != nil {
			return errors.Join(err, res.Err)
		}
	}
	switch {
	case newest != nil:
		err = r.preferCheckpoint(newest, checkpoint.Of(newest).Key())
	case collected:
		err = r.checkPastPoint(ctx, damage)
	case damage != nil:
		r.why = "nothing was collected yet, so no checkpoint is needed"
	default:
		r.why = "the bucket has no checkpoint"
	}
	if err != nil {
		return err
	}
	if err := r.preferInterim(ctx, newest); err != nil {
		return err
	}
	if damage != nil {
		r.why += fmt.Sprintf(" (skipped: %v)", damage)
	}
	r.state = r.state.Unpacked() // State hands it out
	return r.checkCompactions(ctx, newest)
}

// committed returns the position up to which the base is known to be committed. For a data
// directory that is its snapshot, because the Raft log may end in uncommitted entries.
func (r *Recovery) committed() checkpoint.ID {
	if r.base == baseDirectory {
		return r.localCommitted
	}
	return checkpoint.Of(r.state)
}

// preferCheckpoint makes the newest checkpoint the base, unless the base continues it.
func (r *Recovery) preferCheckpoint(newest *fsm.State, key string) error {
	id := checkpoint.Of(newest)
	if other := newest.Cluster().ID; other != r.me.cluster {
		return &BucketError{Key: key, Reason: fmt.Sprintf("belongs to cluster %s, and the bucket to cluster %s", other, r.me.cluster)}
	}
	own := checkpoint.Of(r.state)
	older := fmt.Sprintf("it replaces the %s, which is not newer (incarnation %d, raft index %d)", r.base, own.Incarnation, own.Index)
	switch {
	case r.base == baseNone:
		r.why = "there are no other metadata"
	case own.Compare(id) < 0, own == id && r.base == baseSnapshot:
		r.why = older
	case r.committed().Compare(id) >= 0:
		r.why = "it continues " + key
		return nil
	default:
		same, err := r.leadsTo(newest)
		if same || err != nil {
			r.why = "it continues " + key
			return err
		}
		r.why = "it replaces the data directory, whose raft log holds entries that were never committed"
	}
	r.state, r.base = newest, baseCheckpoint
	return nil
}

// preferInterim makes the newest interim checkpoint the base, if it is newer. The base is not
// older than the collection point, so neither is its replacement. ordinary may be nil.
func (r *Recovery) preferInterim(ctx context.Context, ordinary *fsm.State) error {
	known := r.committed()
	if ordinary != nil && checkpoint.Of(ordinary).Compare(known) > 0 {
		known = checkpoint.Of(ordinary)
	}
	interim, damage, err := checkpoint.Newest(ctx, checkpoint.InterimAfter(r.config.Bucket, known))
	if errs.Damaged(err) {
		damage = err
	} else if err != nil {
		return err
	}
	if interim != nil {
		key := checkpoint.InterimPrefix + checkpoint.Of(interim).Key()
		if err := r.preferCheckpoint(interim, key); err != nil {
			return err
		}
		if r.base == baseCheckpoint {
			r.why = key + " is the newest of all metadata"
		}
	}
	if damage != nil {
		r.why += fmt.Sprintf(" (skipped under %s: %v)", checkpoint.InterimPrefix, damage)
	}
	return nil
}

// leadsTo reports whether replaying the data directory's Raft log up to want's index yields
// want.
func (r *Recovery) leadsTo(want *fsm.State) (bool, error) {
	state, meta, err := r.raftSnapshot()
	if err != nil {
		return false, err
	}
	last, err := r.stores.Logs.LastIndex()
	if err != nil {
		return false, fmt.Errorf("read the last index: %w", err)
	}
	if _, err := r.replay(state, meta.Index+1, min(last, want.AppliedIndex())); err != nil {
		return false, err
	}
	var a, b bytes.Buffer
	if err := errors.Join(state.Snapshot(&a), want.Snapshot(&b)); err != nil {
		return false, err
	}
	return bytes.Equal(a.Bytes(), b.Bytes()), nil
}

// checkPastPoint refuses a base that may be older than the collection point. It is for a
// bucket that was collected but has no readable checkpoint. The checkpoints' keys may still
// show where the collection point is.
func (r *Recovery) checkPastPoint(ctx context.Context, damage error) error {
	all, err := checkpoint.List(ctx, r.config.Bucket)
	if err != nil {
		return err
	}
	point, known := checkpoint.Point(all)
	if known && r.base != baseNone && r.committed().Compare(point) >= 0 {
		r.why = "it is not older than the collection point " + point.Key()
		return nil
	}
	if damage == nil {
		damage = errors.New("it has no checkpoint")
	}
	reason := fmt.Sprintf("garbage was collected from %s, but %v. Without a checkpoint, collected objects cannot be distinguished from lost ones: put back %s and %s from a copy",
		r.config.BucketURL, damage, checkpoint.Prefix, checkpoint.PartsPrefix)
	if known {
		reason += fmt.Sprintf(", or restore a snapshot of incarnation %d, raft index %d or later", point.Incarnation, point.Index)
	}
	return &BaseError{Reason: reason}
}

// checkCompactions refuses a base that records a compaction whose index the bucket lacks. The
// bucket is then a copy from before that compaction. Its fragments cannot be found through the
// base, but they can through the copy's own checkpoint, if it has one.
func (r *Recovery) checkCompactions(ctx context.Context, newest *fsm.State) error {
	if r.base == baseCheckpoint {
		return nil
	}
	for c := range r.state.Chains() {
		var recorded []fsm.Cut
		if newest != nil {
			if old, ok := newest.Chain(c.Epoch); ok {
				recorded = old.Cuts
			}
		}
		for _, cut := range c.Cuts {
			if !cut.Compacted() || slices.Contains(recorded, cut) {
				continue
			}
			if _, err := adopt.CompactedIndex(ctx, r.config.Bucket, cut); errs.Damaged(err) {
				return &BaseError{Reason: fmt.Sprintf("the %s knows of more than %s holds: %v. Copy the missing objects, or recover from the bucket alone, "+
					"with wpd cluster recover and a new data directory", r.base, r.config.BucketURL, err)}
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}
