// Package base chooses the metadata that a recovery starts from: a saved snapshot, a data directory's
// Raft log, a checkpoint, or the records of a stateless node. It also fences those records, and
// stores the metadata from which the next stateless node starts.
package base

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// The values of Base.Name, and so of adopt.Report.Base.
const (
	None       = "none"
	Snapshot   = "snapshot"
	Directory  = "data directory"
	Checkpoint = "checkpoint"
	Records    = "records"
)

// Error means that the bucket's newest metadata are of another incarnation than the base.
type Error struct{ Reason string }

func (e *Error) Error() string { return e.Reason }

// Sources are the metadata that a recovery can choose from.
type Sources struct {
	Bucket  segment.Store
	Cluster fragment.ClusterID // the bucket's

	Saved          *fsm.State    // a snapshot that the operator gave, or nil
	Local          *fsm.State    // the data directory's metadata, or nil
	LocalCommitted checkpoint.ID // the position of the data directory's Raft snapshot
	Backup         *fsm.State    // the metadata of a backup of this bucket, or nil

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
	// Unproven says that garbage was collected, and that no checkpoint shows the base to be at least as new as the
	// collection point. It may then lead to deleted objects: see package collected.
	Unproven bool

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

// chooseState sets the base to the newest stored state that can be read.
func (b *Base) chooseState(ctx context.Context) error {
	bucket := b.Bucket
	// The collector writes its guard object after two checkpoints. Reading the guard first
	// ensures that the listing below includes them.
	collected, err := checkpoint.Guarded(ctx, bucket)
	if err != nil {
		return err
	}
	var newest *fsm.State
	var damage error
	var listed []checkpoint.ID
	g, reading := errgroup.WithContext(ctx)
	g.Go(func() (err error) {
		if newest, damage, err = checkpoint.Newest(reading, bucket); errs.Damaged(err) {
			damage, err = err, nil
		}
		if err == nil && (newest == nil || damage != nil) {
			err = checkpoint.CheckFormat(reading, bucket)
		}
		return err
	})
	if collected {
		g.Go(func() (err error) {
			listed, err = checkpoint.ListWithParts(reading, bucket)
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	switch {
	case b.Saved != nil:
		b.State, b.Name = b.Saved, Snapshot
	case b.Local != nil:
		b.State, b.Name = b.Local, Directory
	default:
		b.State, b.Name = fsm.New(), None
		if res, err := b.State.Apply(1, fsm.NewInitCluster(b.Cluster, fsm.LevelServed)); err != nil || res.Err != nil {
			return errors.Join(err, res.Err)
		}
	}
	switch {
	case newest != nil:
		err = b.preferCheckpoint(newest, checkpoint.Of(newest).Key())
	case collected:
		b.Why = "no checkpoint can be read"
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
	if err := b.preferNewer(b.Backup, "the backup's checkpoint"); err != nil {
		return err
	}
	b.Unproven = false
	if collected {
		if err := b.reachPoint(ctx, listed); err != nil {
			return err
		}
	}
	if damage != nil {
		b.Why += fmt.Sprintf(" (skipped: %v)", damage)
	}
	return nil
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

// preferInterim makes the newest interim checkpoint the base, if it is newer. ordinary may be nil.
func (b *Base) preferInterim(ctx context.Context, ordinary *fsm.State) error {
	known := b.committed()
	if ordinary != nil && checkpoint.Of(ordinary).Compare(known) > 0 {
		known = checkpoint.Of(ordinary)
	}
	store := checkpoint.InterimAfter(b.Bucket, known)
	interim, damage, err := checkpoint.Newest(ctx, store)
	if errs.Damaged(err) {
		damage, err = err, nil
	}
	if err == nil && damage != nil {
		err = checkpoint.CheckFormat(ctx, store)
	}
	if err != nil {
		return err
	}
	if interim != nil {
		if err := b.preferNewer(interim, checkpoint.InterimPrefix+checkpoint.Of(interim).Key()); err != nil {
			return err
		}
	}
	if damage != nil {
		b.Why += fmt.Sprintf(" (skipped under %s: %v)", checkpoint.InterimPrefix, damage)
	}
	return nil
}

// preferNewer makes committed metadata the base, if they are newer. s may be nil.
func (b *Base) preferNewer(s *fsm.State, name string) error {
	if s == nil || checkpoint.Of(s).Compare(b.committed()) <= 0 {
		return nil
	}
	if err := b.preferCheckpoint(s, name); err != nil {
		return err
	}
	if b.Name == Checkpoint {
		b.Why = name + " is the newest of all metadata"
	}
	return nil
}

// reachPoint sets Unproven, for a bucket that was collected. If the base may be older than the collection point,
// it tries every newer checkpoint of which the parts are left.
func (b *Base) reachPoint(ctx context.Context, all []checkpoint.ID) error {
	if len(all) == 0 {
		b.Unproven = true
		return nil
	}
	point := all[max(len(all)-2, 0)]
	for _, id := range slices.Backward(all) {
		if have := b.committed(); have.Compare(point) >= 0 || have.Compare(id) >= 0 {
			break
		}
		s, err := checkpoint.ReadParts(ctx, b.Bucket, id)
		if errs.Damaged(err) {
			continue
		}
		if err == nil {
			err = b.preferNewer(s, id.Key())
		}
		if err != nil {
			return err
		}
		break
	}
	b.Unproven = checkpoint.Of(b.State).Compare(point) < 0
	return nil
}
