package metalog

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// readsInTurn is how many records a follower reads one after another. If there are more, it lists
// them and reads them at the same time, so that it overtakes a busy owner.
const readsInTurn = 4

// logsPerRead is about how many logs of a checkpoint are decoded with the work of reading one record.
const logsPerRead = 32

// logsPerSecondOfPause makes the pause after a reload that has met damage about ten times as long as that reload.
const logsPerSecondOfPause = 10_000

// listPatience is far above the time that a short listing takes.
const listPatience = time.Second

// errFarBehind means that the records which a follower needs are too many, or not all there.
var errFarBehind = errors.New("a checkpoint is the shorter way")

// Follower applies the records of the log's owners, and writes nothing. Safe for concurrent use.
type Follower struct {
	store   checkpoint.Store
	machine Machine
	cluster fragment.ClusterID
	fenced  func(context.Context) error

	turn    chan struct{} // held while it reads
	next    checkpoint.ID // guarded by turn
	damaged bool          // the next record is lost or damaged; guarded by turn
	// reloadErr is the damage that the last reload met. It stands for the next ones until reloadAt. Guarded by turn.
	reloadErr error
	reloadAt  time.Time

	mu       sync.Mutex
	progress Progress
}

// Progress says how current the metadata of a Follower are.
type Progress struct {
	// Looked is when the last successful Poll or Confirm began.
	Looked time.Time
	// Confirmed is a time by which nothing was committed that the machine lacks.
	Confirmed time.Time
	// Err is the error of the last look that its caller did not give up.
	Err error
}

// NewFollower continues s, which comes from a call of Load that began at the time loaded. The machine must hold s.
//
// A recovery ends the log with a fence. So fenced is called before the follower passes a fence or
// skips records, and its error keeps the follower from doing so.
func NewFollower(store checkpoint.Store, m Machine, s *fsm.State, loaded time.Time, fenced func(context.Context) error) *Follower {
	return &Follower{
		store: store, machine: m, cluster: s.Cluster().ID, fenced: fenced, next: after(s), turn: make(chan struct{}, 1),
		progress: Progress{Looked: loaded, Confirmed: loaded},
	}
}

// Progress makes no request.
func (f *Follower) Progress() Progress {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.progress
}

// Poll applies the next records, for the price of one read if there is none. If they have been
// collected or lost, it finds nothing and does not notice; so call Confirm from time to time.
func (f *Follower) Poll(ctx context.Context) error { return f.look(ctx, false) }

// Confirm returns once the machine has all that was committed before the call. It costs a
// listing more than Poll. Errors: fragment.ErrCorrupt if a record is lost that no checkpoint replaces, the store's.
func (f *Follower) Confirm(ctx context.Context) error { return f.look(ctx, true) }

func (f *Follower) look(ctx context.Context, confirm bool) error {
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	began := time.Now()
	confirm = confirm || f.damaged // a poll would take a lost record for the end again
	err := f.catchUp(ctx, confirm)
	if err == nil || errors.Is(err, fragment.ErrCorrupt) {
		f.damaged = err != nil
	}
	if err != nil && ctx.Err() != nil {
		return err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.progress.Err = err
	if err != nil {
		return err
	}
	f.progress.Looked = began
	if confirm {
		f.progress.Confirmed = began
	}
	return nil
}

func (f *Follower) catchUp(ctx context.Context, confirm bool) error {
	err := f.readOn(ctx)
	if err == nil && confirm {
		err = f.checkEnd(ctx)
	}
	damaged := errors.Is(err, fragment.ErrCorrupt) // a newer checkpoint may make the record unnecessary
	if damaged || errors.Is(err, checkpoint.ErrStale) || errors.Is(err, errFarBehind) {
		return f.reload(ctx)
	}
	return err
}

// readOn applies the records that existed at the call, up to the first that was collected.
func (f *Follower) readOn(ctx context.Context) error {
	for range readsInTurn {
		r, err := Read(ctx, f.store, f.next)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := f.apply(ctx, r); err != nil {
			return err
		}
	}
	return f.readListed(ctx)
}

func (f *Follower) readListed(ctx context.Context) error {
	ids, err := listFrom(ctx, f.store, f.next)
	if err != nil {
		return err
	}
	if len(ids) > readsAtOnce && len(ids) > f.machine.Copy().LogCount()/logsPerRead {
		return errFarBehind
	}
	for some := range slices.Chunk(ids, readsAtOnce) {
		if err := f.readAll(ctx, some); err != nil {
			return err
		}
	}
	return nil
}

// readAll fetches listed records at the same time, and applies them in order.
func (f *Follower) readAll(ctx context.Context, ids []checkpoint.ID) error {
	records, failures := readAtOnce(ctx, f.store, ids, nil)
	for i, id := range ids {
		for f.next.Index < id.Index { // a listing misses a record that is created behind its position
			r, err := Read(ctx, f.store, f.next)
			if err := f.applyRead(ctx, r, err); err != nil {
				return err
			}
		}
		if err := f.applyRead(ctx, records[i], failures[i]); err != nil {
			return err
		}
	}
	return nil
}

// applyRead takes the result of reading a record that is known to have existed.
func (f *Follower) applyRead(ctx context.Context, r *Record, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return errFarBehind
	}
	if err != nil {
		return err
	}
	return f.apply(ctx, r)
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

// checkFresh begins again if its listing is slow. The store hedges only reads, and every look waits for this one.
func (f *Follower) checkFresh(ctx context.Context) error {
	applied := checkpoint.ID{Incarnation: f.next.Incarnation, Index: f.next.Index - 1}
	return retry.IfSlow(ctx, listPatience, func(ctx context.Context) error { return checkpoint.CheckFresh(ctx, f.store, applied) })
}

// checkEnd makes sure that the record which readOn found missing did not exist before. Collection always leaves the
// records after its point, so a later record shows both a collected record and a lost one.
func (f *Follower) checkEnd(ctx context.Context) error {
	var later []checkpoint.ID
	err := retry.IfSlow(ctx, listPatience, func(ctx context.Context) (err error) {
		later, err = listFrom(ctx, f.store, f.next)
		return err
	})
	if err != nil || len(later) == 0 {
		return err
	}
	if later[0] != f.next { // a listing misses a record that is created behind its position
		_, err := Read(ctx, f.store, f.next)
		if errors.Is(err, fs.ErrNotExist) {
			return errFarBehind
		}
		if err != nil {
			return err
		}
	}
	return f.checkFresh(ctx) // the next record is newer than the call, or a stray fence
}

// reload replaces the metadata. Load has all that is committed, so they never go back.
func (f *Follower) reload(ctx context.Context) error {
	if time.Now().Before(f.reloadAt) {
		return f.reloadErr
	}
	known := f.machine.Copy()
	s, err := Load(ctx, f.store, known)
	if errors.Is(err, fragment.ErrCorrupt) {
		f.reloadErr = err
		f.reloadAt = time.Now().Add(time.Duration(known.LogCount()/logsPerSecondOfPause) * time.Second)
	}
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
