package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// runsNamedMax is how many runs an error names.
const runsNamedMax = 5

var (
	// ErrNotCopy means that a run was asked of a bucket that is no backup copy. It is an api.ErrInvalid.
	ErrNotCopy = fmt.Errorf("%w: the bucket is no copy made by wpd backup, or a cluster was recovered on it, so it has no backup runs", api.ErrInvalid)
	// ErrNoRun means that a copy has no run at or before a time.
	ErrNoRun = errors.New("the backup has no run")
	// ErrRunGone means that the copy no longer keeps a run that was chosen.
	ErrRunGone = errors.New("the backup no longer keeps the run")
	// ErrKeepsHistory refuses to make a cluster's bucket of a copy with a history. It is an api.ErrInvalid.
	ErrKeepsHistory = fmt.Errorf("%w: the backup keeps a history of runs, which a cluster on that bucket would destroy; recover into another bucket", api.ErrInvalid)
)

// History is the runs that a copy holds, and its rule.
type History struct {
	Keep time.Duration // for how long it keeps a run; 0: it keeps only the newest
	// HeldUntil is up to when runs stay although they are older than Keep, because the backups had paused or the
	// clock had jumped. It is zero otherwise.
	HeldUntil time.Time
	Runs      []RunInfo // in the order in which they were made; never empty
	Missing   uint64    // how many more runs it should hold
	// Damage says that the newest record is damaged or missing, so that a run after these may be lost. It is empty otherwise.
	Damage string
}

// KeepsHistory reports whether a bucket is a backup copy that has earlier runs, or was told to keep them.
func KeepsHistory(ctx context.Context, store segment.Store) (bool, error) {
	r, err := newestRecord(ctx, store)
	return r.keepsHistory(), err
}

// keepsHistory is KeepsHistory. r may be nil.
func (r *record) keepsHistory() bool {
	return r.isCopy() && r.History != nil && (!r.History.Default || r.History.Runs > 1)
}

// withRuns calls f with a copy's record and runs. It does so again if a backup has let runs expire meanwhile.
func withRuns(ctx context.Context, store segment.Store, f func(*record, []runKey) error) error {
	r, err := committedRecord(ctx, store)
	if err != nil {
		return err
	}
	for {
		keys, err := r.sparedRuns(ctx, store)
		if err != nil {
			return err
		}
		for k, err := range r.keptRuns(ctx, store) {
			if err != nil {
				return err
			}
			keys = append(keys, k)
		}
		result := f(r, keys)
		if r.History == nil {
			return result
		}
		now, err := committedRecord(ctx, store)
		if err != nil {
			return err
		}
		if now.History != nil && now.History.Oldest == r.History.Oldest {
			return result
		}
		r = now
	}
}

func committedRecord(ctx context.Context, store segment.Store) (*record, error) {
	r, err := usableRecord(ctx, store)
	switch {
	case err != nil:
		return nil, err
	case !r.isCopy():
		return nil, ErrNotCopy
	case r.Backup == nil && r.lost != nil:
		return nil, r.lostError()
	case r.Backup == nil:
		return nil, r.unfinished()
	}
	return r, nil
}

// ReadHistory lists the runs of a copy. It reads one small object for each. Errors: ErrNotCopy, ErrUnfinished.
func ReadHistory(ctx context.Context, store segment.Store) (*History, error) {
	var h *History
	err := withRuns(ctx, store, func(r *record, keys []runKey) error {
		h = &History{Keep: r.History.keep(), HeldUntil: r.History.heldUntil(), Runs: make([]RunInfo, len(keys))}
		h.Missing = r.missingRuns(keys[0], len(keys))
		if r.lost != nil {
			h.Damage = r.lost.String()
		}
		checkpoints, err := checkpoint.List(ctx, store)
		if err != nil {
			return err
		}
		g, reading := errgroup.WithContext(ctx)
		g.SetLimit(requestsAtOnce)
		for i, k := range keys {
			g.Go(func() error {
				switch run, err := r.readRun(reading, store, k); {
				case err == nil:
					h.Runs[i] = run.info()
					_, listed := slices.BinarySearchFunc(checkpoints, run.checkpoint(), checkpoint.ID.Compare)
					h.Runs[i].CheckpointMissing = !listed
				case errs.Damaged(err) || errs.Has[*fragment.VersionError](err):
					h.Runs[i] = RunInfo{Time: k.time, Cluster: r.Cluster, Incarnation: r.Incarnation, RaftIndex: k.index, Unreadable: err.Error()}
				default:
					return err
				}
				return nil
			})
		}
		return g.Wait()
	})
	if err != nil {
		return nil, err
	}
	return h, nil
}

// OpenAt returns a view that is pinned to the newest run at or before a time. The zero time chooses the last run.
// Errors: ErrNotCopy, ErrUnfinished, ErrNoRun; ErrDamaged if that run is lost, or may be.
func OpenAt(ctx context.Context, store segment.Store, at time.Time) (*View, error) {
	if at.IsZero() {
		r, err := committedRecord(ctx, store)
		if err == nil {
			err = r.lostError()
		}
		if err != nil {
			return nil, err
		}
		return pin(store, r), nil
	}
	var run *record
	err := withRuns(ctx, store, func(r *record, keys []runKey) (err error) {
		// After a clock was wrong, the times are out of order.
		chosen := -1
		for i, k := range keys {
			oldEnough := !k.time.IsZero() && !k.time.After(at)
			if oldEnough && (chosen < 0 || !k.time.Before(keys[chosen].time)) {
				chosen = i
			}
		}
		if err := r.checkNoneLost(ctx, store, keys, chosen, at); err != nil {
			return err
		}
		if chosen < 0 {
			return noRunError(at, keys)
		}
		run, err = r.readRun(ctx, store, keys[chosen])
		return markDamage(err)
	})
	if err != nil {
		return nil, err
	}
	return pin(store, run), nil
}

func noRunError(at time.Time, keys []runKey) error {
	var times []string
	for _, k := range keys {
		times = append(times, k.time.Format(TimeLayout))
	}
	slices.Sort(times)
	var has string
	switch {
	case keys[0].time.IsZero():
		has = "an earlier release made its only run, and did not record the time"
	case len(times) == 1:
		has = "its only run is of " + times[0]
	case len(times) <= runsNamedMax:
		has = "its runs are of " + strings.Join(times, ", ")
	default:
		has = fmt.Sprintf("its %d runs are of %s, …, %s", len(times), strings.Join(times[:runsNamedMax-1], ", "), times[len(times)-1])
	}
	return fmt.Errorf("%w at or before %s: %s", ErrNoRun, at.UTC().Format(TimeLayout), has)
}

// OpenRun returns a view that is pinned to the run with a RunInfo.ID. Errors: ErrNotCopy, ErrUnfinished, ErrRunGone, ErrDamaged.
func OpenRun(ctx context.Context, store segment.Store, id string) (*View, error) {
	var run *record
	err := withRuns(ctx, store, func(r *record, keys []runKey) (err error) {
		for _, k := range keys {
			if !strings.HasPrefix(id, fmt.Sprintf("%s-%d-%d-", r.Cluster, r.Incarnation, k.index)) {
				continue
			}
			if run, err = r.readRun(ctx, store, k); err != nil || run.info().ID == id {
				return markDamage(err)
			}
		}
		if r.lost != nil {
			return r.lostError()
		}
		return fmt.Errorf("%w %.100s", ErrRunGone, id)
	})
	if err != nil {
		return nil, err
	}
	return pin(store, run), nil
}

func pin(store segment.Store, run *record) *View {
	v := &View{Store: store, pinned: true}
	v.record.Store(run)
	return v
}

// Run describes the run that the view shows.
func (v *View) Run() RunInfo { return v.record.Load().info() }

// CheckKept returns ErrRunGone if the objects of a pinned view's run may have been deleted. A run
// commits the expiry of old runs before it deletes anything, and spares the run before it in any case.
func (v *View) CheckKept(ctx context.Context) error {
	run := v.record.Load()
	newest, err := usableRecord(ctx, v.Store)
	if err != nil {
		return err
	}
	sameCopy := newest.isCopy() && newest.Cluster == run.Cluster && newest.Incarnation == run.Incarnation
	if !sameCopy {
		return fmt.Errorf("%w: the bucket was taken over by a recovery, or emptied, while %s was read", ErrRunGone, run.info())
	}
	if newest.History != nil && run.Backup.key().number >= newest.History.Oldest {
		return nil
	}
	if spared, err := newest.spares(ctx, v.Store, run); spared || err != nil {
		return err
	}
	err = checkpoint.CheckFresh(ctx, v.Store, run.checkpoint())
	if errors.Is(err, checkpoint.ErrStale) {
		return fmt.Errorf("%w: later runs have deleted %s while it was read", ErrRunGone, run.info())
	}
	return err
}

// Checkpoint returns that of the view's run.
func (v *View) Checkpoint() checkpoint.ID { return v.record.Load().checkpoint() }

// Metadata returns those of the view's run. The record proves that its checkpoint was complete, so the parts are enough.
// Errors: ErrRunGone, ErrDamaged; the others of checkpoint.Read.
func (v *View) Metadata(ctx context.Context) (*fsm.State, error) {
	s, err := v.readCheckpoint(ctx)
	if !errs.Damaged(err) {
		return s, err
	}
	if s, err := checkpoint.ReadParts(ctx, v, v.Checkpoint()); !errs.Damaged(err) {
		return s, err
	}
	return nil, markDamage(err)
}

func (v *View) readCheckpoint(ctx context.Context) (*fsm.State, error) {
	s, err := checkpoint.Read(ctx, v, v.record.Load().checkpoint(), nil)
	if errors.Is(err, fs.ErrNotExist) && v.pinned {
		if err := v.CheckKept(ctx); err != nil {
			return nil, err
		}
	}
	return s, err
}

// Objects yields, in order, the keys of the objects that a pinned view's run needs and the copy has. They make a
// bucket from which a cluster can be recovered. It ends with ErrRunGone if some may have been deleted meanwhile.
func (v *View) Objects(ctx context.Context) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		dead, err := v.garbage(ctx)
		if err != nil {
			yield("", err)
			return
		}
		for key, err := range v.List(ctx, "", "") {
			if err != nil {
				yield("", fmt.Errorf("list the backup: %w", err))
				return
			}
			needed := !dead[key] && !strings.HasPrefix(key, probePrefix)
			if needed && !yield(key, nil) {
				return
			}
		}
		if err := v.CheckKept(ctx); err != nil {
			yield("", err)
		}
	}
}

// garbage returns the keys in the view that only earlier runs need.
func (v *View) garbage(ctx context.Context) (map[string]bool, error) {
	s, err := v.Metadata(ctx)
	if err != nil {
		return nil, err
	}
	dead := make(map[string]bool)
	for o, err := range collect.Garbage(ctx, v, s) {
		switch {
		case err == nil:
			dead[o.Key] = true
		case !errs.Has[*collect.IndexError](err): // without its index, all objects of a cut count as needed
			return nil, err
		}
	}
	return dead, nil
}
