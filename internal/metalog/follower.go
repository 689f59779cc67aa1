package metalog

import (
	"context"
	"errors"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/checkpoint"
)

// Follower applies the records of the log's owners, and writes nothing. Safe for concurrent use.
type Follower struct {
	store   Store
	machine Machine
	cluster fragment.ClusterID
	fenced  func(context.Context) error

	turn chan struct{} // held while it reads
	next checkpoint.ID // guarded by turn
}

// NewFollower continues s, which comes from Load. The machine must hold s.
//
// A recovery ends the log with a fence. So fenced is called before the follower passes a fence or
// skips records, and its error keeps the follower from doing so.
func NewFollower(store Store, m Machine, s *fsm.State, fenced func(context.Context) error) *Follower {
	return &Follower{store: store, machine: m, cluster: s.Cluster().ID, fenced: fenced, next: after(s), turn: make(chan struct{}, 1)}
}

// Poll applies the next records, for the price of one read if there is none. If they have been
// collected, it finds nothing and does not notice; so call Confirm from time to time.
func (f *Follower) Poll(ctx context.Context) error { return f.catchUp(ctx, false) }

// Confirm returns once the machine has all that was committed before the call. It costs a
// listing more than Poll.
func (f *Follower) Confirm(ctx context.Context) error { return f.catchUp(ctx, true) }

func (f *Follower) catchUp(ctx context.Context, sure bool) error {
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	reachedEnd, err := f.readOn(ctx)
	if reachedEnd && sure {
		err = f.checkFresh(ctx)
	}
	if errors.Is(err, checkpoint.ErrStale) || err == nil && !reachedEnd {
		return f.reload(ctx)
	}
	return err
}

// readOn applies records one by one, and reports whether it came to a free key. It gives up on an
// owner that is far ahead or faster, because a reload reads many records at a time.
func (f *Follower) readOn(ctx context.Context) (reachedEnd bool, _ error) {
	for range CheckpointEvery {
		r, err := Read(ctx, f.store, f.next)
		if errors.Is(err, fs.ErrNotExist) {
			return true, nil
		}
		if err != nil {
			return false, err
		}
		if err := f.apply(ctx, r); err != nil {
			return false, err
		}
	}
	return false, nil
}

func (f *Follower) apply(ctx context.Context, r *Record) error {
	if err := r.follows(f.next, f.cluster); err != nil {
		return err
	}
	if r.Fence {
		if err := f.checkFresh(ctx); err != nil { // it may be a stray one
			return err
		}
		if err := f.fenced(ctx); err != nil {
			return err
		}
	}
	f.next = r.next()
	for _, outcome := range f.machine.Apply(r) {
		if outcome.Err != nil {
			return outcome.Err
		}
	}
	return nil
}

func (f *Follower) checkFresh(ctx context.Context) error {
	return checkpoint.CheckFresh(ctx, f.store, checkpoint.ID{Incarnation: f.next.Incarnation, Index: f.next.Index - 1})
}

// reload replaces the metadata. Load has all that is committed, so they never go back.
func (f *Follower) reload(ctx context.Context) error {
	s, err := Load(ctx, f.store)
	if err != nil {
		return err
	}
	if err := f.fenced(ctx); err != nil {
		return err
	}
	if next := after(s); s.Cluster().ID != f.cluster || next.Compare(f.next) < 0 {
		return corrupt(Key(next), "the metadata in the bucket end here, but this instance has read up to %s of cluster %s", Key(f.next), f.cluster)
	}
	f.next = after(s)
	f.machine.Replace(s)
	return nil
}
