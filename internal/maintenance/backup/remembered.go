package backup

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
)

// remembered returns the cluster's record of its last good backup to the target.
func (c *Config) remembered(s *fsm.State) (fsm.LastBackup, bool) {
	return Remembered(c.URL, fsm.BackupTargets(s), s.Cluster().Incarnation)
}

// Remembered returns the one of a cluster's last backups that went to a target, also by another path to its directory.
func Remembered(url string, all []fsm.LastBackup, incarnation uint64) (fsm.LastBackup, bool) {
	target := bucketurl.Parse(url)
	if url == "" || target.IsMemory() { // these do not tell one bucket from another
		return fsm.LastBackup{}, false
	}
	// After a recovery or a conversion, the cluster needs a new copy anyway.
	all = slices.DeleteFunc(slices.Clone(all), func(b fsm.LastBackup) bool { return b.Incarnation != incarnation })
	i := slices.IndexFunc(all, func(b fsm.LastBackup) bool { return bucketurl.Parse(b.Target) == target })
	if i < 0 && bucketurl.Dir(url) != "" {
		resolved := target.Resolved()
		i = slices.IndexFunc(all, func(b fsm.LastBackup) bool { return bucketurl.Parse(b.Target).Resolved() == resolved })
	}
	if i < 0 {
		return fsm.LastBackup{}, false
	}
	return all[i], true
}

// RecordedTime returns the time of a backup that the cluster has recorded, with the precision of a run's.
func RecordedTime(b fsm.LastBackup) time.Time {
	return time.UnixMicro(int64(b.Time)).UTC().Truncate(time.Millisecond)
}

// admitIfBehind asks AdmitOlder about a copy that lacks the backup which the cluster has recorded for it, and warns
// of it. copied are the metadata of last, and may be nil.
func (c *Config) admitIfBehind(last *record, copied, now *fsm.State) error {
	known, ok := c.remembered(now)
	if !ok {
		return nil
	}
	at := RecordedTime(known)
	if last.lost != nil || copied == nil || last.Backup.Run == nil || !last.Backup.Run.Time.Before(at) {
		return nil
	}
	if before, _ := c.remembered(copied); before == known { // the last run came later, by a clock that is behind
		return nil
	}
	if c.AdmitOlder != nil {
		if err := c.AdmitOlder(now); err != nil {
			return err
		}
	}
	warning := fmt.Sprintf("the target's last run is of %s, but the cluster was backed up to it at %s: the copy has gone back in time",
		last.Backup.Run.Time.Format(TimeLayout), at.Format(TimeLayout))
	if bucketurl.Dir(c.URL) != "" {
		warning += ", unless another machine has its own copy under the same path"
	}
	c.Logger.Warn(warning)
	return nil
}

// LastRun says whose a copy is, and when it was last written.
type LastRun struct {
	Cluster     string
	Incarnation uint64
	Time        time.Time
	Keep        time.Duration // the period that was chosen for the copy, or 0
}

// ReadLastRun reads only the newest record of a copy. Errors: ErrNotCopy, ErrUnfinished, ErrDamaged; the store's.
func ReadLastRun(ctx context.Context, store segment.Store) (LastRun, error) {
	r, err := committedRecord(ctx, store)
	if err != nil {
		return LastRun{}, err
	}
	return LastRun{Cluster: r.Cluster, Incarnation: r.Incarnation, Time: r.info().Time, Keep: chosenKeep(r.History.keep(), r.History.isDefault())}, nil
}

// ChosenKeep returns the period that was chosen for the copy of a run, or 0.
func ChosenKeep(r *Report) time.Duration {
	millis := time.Duration(math.Round(r.KeepSeconds * 1000))
	return chosenKeep(millis*time.Millisecond, r.KeepIsDefault)
}

func chosenKeep(keep time.Duration, isDefault bool) time.Duration {
	if isDefault || keep == KeepUnknown {
		return 0
	}
	return keep
}

// OlderThan returns the time of a copy's last good run if the copy lacks the one that a cluster has recorded, for
// example because two disks take turns under its path. Otherwise it returns zero.
func OlderThan(ctx context.Context, store segment.Store, recorded time.Time) (time.Time, error) {
	r, err := committedRecord(ctx, store)
	if err != nil || r.lost != nil || r.Backup.Run == nil {
		return time.Time{}, err
	}
	run := r.info()
	switch intact, found, err := LastIntactRun(ctx, store, run); { // a run with damage is not recorded
	case err != nil:
		return time.Time{}, err
	case found:
		run = intact
	}
	if !run.Time.Before(recorded.Truncate(time.Millisecond)) {
		return time.Time{}, nil
	}
	s, err := checkpoint.Read(ctx, store, checkpoint.ID{Incarnation: run.Incarnation, Index: run.RaftIndex}, nil)
	if err != nil && !errs.Damaged(err) {
		return time.Time{}, err
	}
	isRecorded := func(b fsm.LastBackup) bool { return int64(b.Time) == recorded.UnixMicro() }
	if err == nil && slices.ContainsFunc(fsm.BackupTargets(s), isRecorded) { // the run came later, by a clock that is behind
		return time.Time{}, nil
	}
	return run.Time, nil
}
