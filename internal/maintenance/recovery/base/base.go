// Package base chooses the metadata that a recovery starts from: a saved snapshot, a data directory's
// Raft log, a checkpoint, or the records of a stateless node. It also fences those records, and
// stores the metadata from which the next stateless node starts.
package base

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/adopt"
	"github.com/wpd-io/wpd/internal/storage/checkpoint"
	"github.com/wpd-io/wpd/segment"
)

// The values of Base.Name, and so of cluster.RecoveryReport.Base.
const (
	None       = "none"
	Snapshot   = "snapshot"
	Directory  = "data directory"
	Checkpoint = "checkpoint"
	Records    = "records"
)

// Error means that none of the available metadata fits the bucket, so a recovery would
// lose entries.
type Error struct{ Reason string }

func (e *Error) Error() string { return e.Reason }

// Sources are the metadata that a recovery can choose from.
type Sources struct {
	Bucket    segment.Store
	BucketURL string             // for messages
	Cluster   fragment.ClusterID // the bucket's

	Saved          *fsm.State    // a snapshot that the operator gave, or nil
	Local          *fsm.State    // the data directory's metadata, or nil
	LocalCommitted checkpoint.ID // the position of the data directory's Raft snapshot

	// LeadsTo reports whether replaying the data directory's Raft log up to want's index yields want.
	LeadsTo func(want *fsm.State) (bool, error)
	// OtherCluster returns the error for an object of another cluster than the bucket's.
	OtherCluster func(key string, other fragment.ClusterID) error
}

// Base is the metadata that a recovery starts from. Choose sets the fields other than Sources.
type Base struct {
	Sources

	State     *fsm.State
	Name, Why string // where State comes from, and why it was chosen
	Level     uint64 // the feature level that the bucket proves

	HasRecords bool  // a stateless node has run in the base's incarnation
	Damage     error // why the base may lack some of those records
}

// staleBasesMax is how often a recovery chooses its base again because collection has overtaken it.
const staleBasesMax = 8

// Choose sets the metadata that the recovery starts from: the newest stored state, continued
// by the records of a stateless node.
func (b *Base) Choose(ctx context.Context) error {
	for tries := 1; ; tries++ {
		if err := b.chooseState(ctx); err != nil {
			return err
		}
		err := b.continueBase(ctx)
		if !errors.Is(err, checkpoint.ErrStale) {
			return err
		}
		if tries == staleBasesMax { // no collector is that fast, so the newer checkpoints are unreadable
			b.Damage = err
			return nil
		}
	}
}

// chooseState sets the base to the newest stored state. That is never older than the
// collection point, because an older one leads to deleted objects.
func (b *Base) chooseState(ctx context.Context) error {
	bucket := b.Bucket
	// The collector writes its guard object after two checkpoints. Reading the guard first
	// ensures that the listing below includes them.
	collected, err := checkpoint.Guarded(ctx, bucket)
	if err != nil {
		return err
	}
	if b.Level, err = checkpoint.Level(ctx, bucket); err != nil {
		return err
	}
	newest, damage, err := checkpoint.Newest(ctx, bucket)
	if errs.Damaged(err) {
		damage = err
	} else if err != nil {
		return err
	}
	switch {
	case b.Saved != nil:
		b.State, b.Name = b.Saved, Snapshot
	case b.Local != nil:
		b.State, b.Name = b.Local, Directory
	default:
		b.State, b.Name = fsm.New(), None
		if res, err := b.State.Apply(1, fsm.NewInitCluster(b.Cluster, 1)); err != nil || res.Err != nil {
			return errors.Join(err, res.Err)
		}
	}
	switch {
	case newest != nil:
		err = b.preferCheckpoint(newest, checkpoint.Of(newest).Key())
	case collected:
		err = b.checkPastPoint(ctx, damage)
	case damage != nil:
		b.Why = "nothing was collected yet, so no checkpoint is needed"
	default:
		b.Why = "the bucket has no checkpoint"
	}
	if err != nil {
		return err
	}
	if err := b.preferInterim(ctx, newest); err != nil {
		return err
	}
	if damage != nil {
		b.Why += fmt.Sprintf(" (skipped: %v)", damage)
	}
	b.State = b.State.Unpacked() // cluster.Recovery.State hands it out
	return b.checkCompactions(ctx, newest)
}

// committed returns the position up to which the base is known to be committed. For a data
// directory that is its snapshot, because the Raft log may end in uncommitted entries.
func (b *Base) committed() checkpoint.ID {
	if b.Name == Directory {
		return b.LocalCommitted
	}
	return checkpoint.Of(b.State)
}

// preferCheckpoint makes the newest checkpoint the base, unless the base continues it.
func (b *Base) preferCheckpoint(newest *fsm.State, key string) error {
	id := checkpoint.Of(newest)
	if other := newest.Cluster().ID; other != b.Cluster {
		return b.OtherCluster(key, other)
	}
	own := checkpoint.Of(b.State)
	older := fmt.Sprintf("it replaces the %s, which is not newer (incarnation %d, raft index %d)", b.Name, own.Incarnation, own.Index)
	switch {
	case b.Name == None:
		b.Why = "there are no other metadata"
	case own.Compare(id) < 0, own == id && b.Name == Snapshot:
		b.Why = older
	case b.committed().Compare(id) >= 0:
		b.Why = "it continues " + key
		return nil
	default:
		same, err := b.LeadsTo(newest)
		if same || err != nil {
			b.Why = "it continues " + key
			return err
		}
		b.Why = "it replaces the data directory, whose raft log holds entries that were never committed"
	}
	b.State, b.Name = newest, Checkpoint
	return nil
}

// preferInterim makes the newest interim checkpoint the base, if it is newer. The base is not
// older than the collection point, so neither is its replacement. ordinary may be nil.
func (b *Base) preferInterim(ctx context.Context, ordinary *fsm.State) error {
	known := b.committed()
	if ordinary != nil && checkpoint.Of(ordinary).Compare(known) > 0 {
		known = checkpoint.Of(ordinary)
	}
	interim, damage, err := checkpoint.Newest(ctx, checkpoint.InterimAfter(b.Bucket, known))
	if errs.Damaged(err) {
		damage = err
	} else if err != nil {
		return err
	}
	if interim != nil {
		key := checkpoint.InterimPrefix + checkpoint.Of(interim).Key()
		if err := b.preferCheckpoint(interim, key); err != nil {
			return err
		}
		if b.Name == Checkpoint {
			b.Why = key + " is the newest of all metadata"
		}
	}
	if damage != nil {
		b.Why += fmt.Sprintf(" (skipped under %s: %v)", checkpoint.InterimPrefix, damage)
	}
	return nil
}

// checkPastPoint refuses a base that may be older than the collection point. It is for a
// bucket that was collected but has no readable checkpoint. The checkpoints' keys may still
// show where the collection point is.
func (b *Base) checkPastPoint(ctx context.Context, damage error) error {
	all, err := checkpoint.List(ctx, b.Bucket)
	if err != nil {
		return err
	}
	point, known := checkpoint.Point(all)
	if known && b.Name != None && b.committed().Compare(point) >= 0 {
		b.Why = "it is not older than the collection point " + point.Key()
		return nil
	}
	if damage == nil {
		damage = errors.New("it has no checkpoint")
	}
	reason := fmt.Sprintf("garbage was collected from %s, but %v. Without a checkpoint, collected objects cannot be distinguished from lost ones: put back %s and %s from a copy",
		b.BucketURL, damage, checkpoint.Prefix, checkpoint.PartsPrefix)
	if known {
		reason += fmt.Sprintf(", or restore a snapshot of incarnation %d, raft index %d or later", point.Incarnation, point.Index)
	}
	return &Error{Reason: reason}
}

// checkCompactions refuses a base that records a compaction whose index the bucket lacks. The
// bucket is then a copy from before that compaction. Its fragments cannot be found through the
// base, but they can through the copy's own checkpoint, if it has one.
func (b *Base) checkCompactions(ctx context.Context, newest *fsm.State) error {
	if b.Name == Checkpoint {
		return nil
	}
	for c := range b.State.Chains() {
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
			if _, err := adopt.CompactedIndex(ctx, b.Bucket, cut); errs.Damaged(err) {
				return &Error{Reason: fmt.Sprintf("the %s knows of more than %s holds: %v. Copy the missing objects, or recover from the bucket alone, "+
					"with wpd cluster recover and a new data directory", b.Name, b.BucketURL, err)}
			} else if err != nil {
				return err
			}
		}
	}
	return nil
}
