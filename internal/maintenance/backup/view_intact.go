package backup

import (
	"context"
	"errors"
	"io/fs"
	"slices"

	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// A run that finds damage in the cluster's bucket deletes nothing from the copy, not even records. So a copy without
// a history still has every run back to the last one without damage, and its records describe them.

// foundDamage reports whether the record's backup lacks objects that the cluster's bucket had lost.
func (r *record) foundDamage() bool {
	return r.Backup != nil && r.Backup.Run != nil && r.Backup.Run.Damaged > 0
}

// sparedRuns returns the earlier runs that a copy without a history still has because of damage, the oldest first.
func (r *record) sparedRuns(ctx context.Context, store segment.Store) ([]runKey, error) {
	if r.History != nil {
		return nil, nil
	}
	var keys []runKey
	for run := r; run.foundDamage(); {
		// The record with which a run began has the run before it.
		before, err := readRecord(ctx, store, recordKey(run.Backup.Run.Number))
		if errs.Damaged(err) {
			break
		}
		if err != nil {
			return nil, err
		}
		if before.Backup == nil || before.Backup.Run == nil || before.Backup.Run.Number >= run.Backup.Run.Number {
			break
		}
		keys = append(keys, before.Backup.key())
		run = before
	}
	slices.Reverse(keys)
	return keys, nil
}

// readSparedRun returns the backup of one of sparedRuns. The record that has committed it has it, and so has the next.
func readSparedRun(ctx context.Context, store segment.Store, k runKey) (*contents, error) {
	run, err := readRecord(ctx, store, recordKey(k.number+1))
	if errs.Damaged(err) {
		run, err = readRecord(ctx, store, recordKey(k.number+2))
	}
	if err != nil {
		return nil, err
	}
	if run.Backup == nil || run.Backup.key().number != k.number {
		return nil, errs.Object("read", recordKey(k.number+1), fs.ErrNotExist)
	}
	return run.Backup, nil
}

// spares reports whether the runs up to r's have deleted nothing since an earlier one, because they found damage.
func (r *record) spares(ctx context.Context, store segment.Store, run *record) (bool, error) {
	if r.History != nil || !r.foundDamage() || run.Backup.Run == nil {
		return false, nil
	}
	// The next run that deletes anything deletes this record too.
	for _, n := range []uint64{run.Backup.Run.Number, run.Backup.Run.Number + 1} {
		if _, err := read(ctx, store, recordKey(n)); !errors.Is(err, fs.ErrNotExist) {
			return err == nil, err
		}
	}
	return false, nil
}

// LastIntactRun returns the newest run before the given one that found no damage in the cluster's bucket. It returns
// false if the given run found none itself, or if the copy has no such run.
func LastIntactRun(ctx context.Context, store segment.Store, damaged RunInfo) (RunInfo, bool, error) {
	if damaged.Damaged == 0 {
		return RunInfo{}, false, nil
	}
	h, err := ReadHistory(ctx, store)
	if err != nil {
		return RunInfo{}, false, err
	}
	for _, run := range slices.Backward(h.Runs) {
		if run.Damaged == 0 && run.Unreadable == "" && !run.Time.IsZero() && run.Time.Before(damaged.Time) {
			return run, true, nil
		}
	}
	return RunInfo{}, false, nil
}

// OpenNewestKnown returns a view that is pinned to the newest run whose record is intact. It is for a search of the
// copy's objects, which does not depend on the run. Errors: ErrNotCopy, ErrUnfinished, ErrDamaged.
func OpenNewestKnown(ctx context.Context, store segment.Store) (*View, error) {
	r, err := committedRecord(ctx, store)
	if err != nil {
		return nil, err
	}
	return pin(store, r), nil
}

// AllObjects returns the store below all views, which has the objects of every run.
func AllObjects(store segment.Store) segment.Store {
	for {
		v, isView := store.(*View)
		if !isView {
			return store
		}
		store = v.Store
	}
}

// MadeAfterRecords reports whether a bucket's records under Prefix allow that the view is a backup of that bucket.
// They do not if the bucket is a copy, or was recovered from one in the view's incarnation or a later one.
func (v *View) MadeAfterRecords(ctx context.Context, bucket segment.Store) (bool, error) {
	r, err := newestRecord(ctx, bucket)
	if err != nil {
		return false, err
	}
	return r == nil || !r.isCopy() && r.Incarnation < v.record.Load().Incarnation, nil
}
