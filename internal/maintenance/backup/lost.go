package backup

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// A copy that has lost its newest record is like one whose last run was interrupted: the record before it
// describes all earlier runs. But the operator believes in the lost run, so no reader takes another in its place,
// and the next run reports the loss.

// ErrDamaged means that a copy has lost what describes a run: a record, the object of a kept run, or its
// checkpoint. The other runs can be used.
var ErrDamaged = errors.New("the backup is damaged")

// markDamage makes an ErrDamaged of an error which says that an object is missing or corrupt.
func markDamage(err error) error {
	if errs.Damaged(err) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// lostRecord is a record that is damaged or missing, and may have committed a run.
type lostRecord struct {
	Number  uint64 `json:"number"`
	Missing bool   `json:"missing,omitempty"`
}

func (l *lostRecord) String() string {
	if l.Missing {
		return recordKey(l.Number) + " is missing"
	}
	return recordKey(l.Number) + " is corrupt"
}

// usableRecord is newestRecord, but falls back on an earlier record of a copy if the newest is damaged or missing.
// The result then has lost set, and the number of the lost record, so that the next one follows that.
func usableRecord(ctx context.Context, store segment.Store) (*record, error) {
	r, err := newestRecord(ctx, store)
	switch {
	case errors.Is(err, fragment.ErrCorrupt):
		return recordBeforeDamage(ctx, store, err)
	case err != nil || !r.isCopy() || r.State != stateCopying || r.lost != nil:
		return r, err
	}
	committed, err := r.summarizedRecord(ctx, store)
	if err != nil || committed <= r.n {
		return r, err
	}
	switch err := r.checkNewest(ctx, store); {
	case errors.Is(err, errOvertaken): // the run has committed since the listing
		return usableRecord(ctx, store)
	case err != nil:
		return nil, err
	}
	r.n = committed
	r.lost = &lostRecord{Number: committed, Missing: true}
	return r, nil
}

// summarizedRecord returns the number of the record that the summary names; 0 if that is not known. A run writes
// its summary after that record, so an interrupted run leaves no summary of a record that does not exist.
func (r *record) summarizedRecord(ctx context.Context, store segment.Store) (uint64, error) {
	s, err := readSummary(ctx, store)
	// Without a history, an operator gets back to the last intact run by deleting the records of those that found damage.
	if r.History == nil && !s.Whole {
		return 0, err
	}
	return s.Number, err
}

// recordBeforeDamage returns the newest intact record of a copy. damage is the error of the newest record, and is
// returned if the bucket may be something else than a copy.
func recordBeforeDamage(ctx context.Context, store segment.Store, damage error) (*record, error) {
	var keys []string
	if err := eachKey(ctx, store, recordsPrefix, func(key string) { keys = append(keys, key) }); err != nil {
		return nil, err
	}
	var lost *lostRecord
	for _, key := range slices.Backward(keys) {
		n, ok := parseRecordKey(key)
		if !ok { // it would hide every later record
			return nil, damage
		}
		r, err := readRecord(ctx, store, key)
		switch {
		case errs.Damaged(err):
			if lost == nil {
				lost = &lostRecord{Number: n, Missing: errors.Is(err, fs.ErrNotExist)}
			}
			continue
		case err != nil || lost == nil: // a run has written a newer one
			return r, err
		}
		recovered, err := r.hasLaterIncarnation(ctx, store)
		if err != nil {
			return nil, err
		}
		if recovered || !r.isCopy() || r.From != nil {
			return nil, damage
		}
		r.n = lost.Number
		r.lost = lost
		return r, nil
	}
	return nil, fmt.Errorf("%w, and %w", damage, ErrNoRecord)
}

// hasLaterIncarnation reports whether a recovery has claimed an incarnation after the record's.
func (r *record) hasLaterIncarnation(ctx context.Context, store segment.Store) (bool, error) {
	for _, err := range store.List(ctx, fragment.IncarnationsPrefix(), fragment.IncarnationKey(r.Incarnation)) {
		return err == nil, err
	}
	return false, nil
}

// lostError is the error for a reader that asks for the last run; nil if no record is lost.
func (r *record) lostError() error {
	if r.lost == nil {
		return nil
	}
	var before string
	switch {
	case r.Backup == nil:
		before = "it has no earlier run"
	case r.Backup.Run == nil:
		before = "the run before it has no time, and becomes the last if you delete that record and " + summaryKey
	default:
		before = "the run before it is of " + r.Backup.Run.Time.Format(TimeLayout)
	}
	return fmt.Errorf("%w: %s, so its last run is not known until wpd backup makes a new one; %s", ErrDamaged, r.lost, before)
}

// missingRuns returns how many runs are gone if a listing has found so many, of which first is the oldest.
func (r *record) missingRuns(first runKey, found int) uint64 {
	if r.History == nil {
		return 0
	}
	mayHaveExpired := r.lost != nil && first.number != r.History.Oldest // by the lost record
	if mayHaveExpired {
		return 0
	}
	return r.History.Runs - min(r.History.Runs, uint64(found))
}

// checkNoneLost returns an ErrDamaged if a lost run may be the newest at or before a time. Of r's runs, that is
// keys[chosen]; chosen is -1 if none is so old.
func (r *record) checkNoneLost(ctx context.Context, store segment.Store, keys []runKey, chosen int, at time.Time) error {
	someMissing := r.missingRuns(keys[0], len(keys)) > 0
	switch {
	case chosen < 0 && keys[0].time.IsZero():
		return r.lostError()
	case chosen < 0 && someMissing && keys[0].number != r.History.Oldest:
		return fmt.Errorf("%w: it has lost a run from before %s, which may be the one at %s",
			ErrDamaged, keys[0].time.Format(TimeLayout), at.UTC().Format(TimeLayout))
	case chosen < 0 || keys[chosen].time.Equal(at):
		return nil
	case chosen == len(keys)-1:
		return r.lostError()
	}
	before, after := keys[chosen], keys[chosen+1]
	gap := someMissing // unless the next run tells
	switch next, err := r.readRun(ctx, store, after); {
	case err == nil:
		gap = next.Backup.Run.Previous != before.number
	case !errs.Damaged(err) && !errs.Has[*fragment.VersionError](err):
		return err
	}
	if !gap {
		return nil
	}
	return fmt.Errorf("%w: it has lost a run between those of %s and %s, which may be the one at %s",
		ErrDamaged, before.time.Format(TimeLayout), after.time.Format(TimeLayout), at.UTC().Format(TimeLayout))
}

// previousRun returns runFacts.Previous for the run that the record begins.
func (r *record) previousRun() uint64 {
	switch {
	case r.lost != nil:
		return r.lost.Number
	case r.Backup != nil:
		return r.Backup.key().number
	}
	return 0
}

// lostRuns returns Report.LostRuns.
func (p *pass) lostRuns() uint64 {
	if p.begun.lost != nil {
		return p.missingRuns + 1
	}
	return p.missingRuns
}

// lostRunsError tells of the runs that the copy had lost before this one; nil if there are none.
func (p *pass) lostRunsError() error {
	var found []error
	if lost := p.begun.lost; lost != nil {
		found = append(found, fmt.Errorf("%s, so the run before this one may be lost", lost))
	}
	if p.missingRuns > 0 {
		found = append(found, &MissingRunsError{p.missingRuns})
	}
	if lost := p.lostObjects; len(lost) > 0 {
		found = append(found, fmt.Errorf("objects that only older runs need, and that the cluster's bucket no longer has, are damaged or missing: %d; "+
			"the first is %s, of %s; those runs keep all else, and the loss is not reported again", len(lost), lost[0].key, lost[0].run))
	}
	if len(found) == 0 {
		return nil
	}
	return fmt.Errorf("this run is committed, but %w: %w", ErrDamaged, errors.Join(found...))
}
