package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// lenientChecker keeps the first error of a recordChecker to itself. A scan reads ahead,
// and damage beyond the target does not matter.
type lenientChecker struct {
	recordChecker
	err error
}

func (c *lenientChecker) Write(data []byte) (int, error) {
	if c.err == nil {
		_, c.err = c.recordChecker.Write(data)
	}
	return len(data), nil
}

// checkRecovery reads the WAL that a plan replays, and completes the plan. PostgreSQL would take a damaged record
// for the end of the WAL and open, and it would pause for ever where the original raised a limit.
func (c *catalog) checkRecovery(ctx context.Context, cfg RestoreConfig, plan *Restored) error {
	b := plan.Backup
	line := c.timeline(plan.Timeline)
	target := cfg.Target
	end := plan.WALEnd
	if target.Immediate {
		end = b.End
	}
	hasTarget := target != (Target{}) && !target.Immediate
	reached := false
	records := &lenientChecker{recordChecker: newRecordChecker(c.segmentSize(), b.Start.segmentStart(c.segmentSize()))}
	err := c.scanAndCopyWAL(ctx, records, line, b.Start, end, func(r *walRecord) bool {
		if records.err != nil && r.end > records.valid {
			return false
		}
		reached = hasTarget && target.stopsAt(r)
		// Only a time makes recovery stop before the record.
		if _, at, ok := r.transactionEnd(); ok && (!reached || target.Time.IsZero()) {
			plan.LastCommit = at
		}
		return !reached
	})
	plan.limits = records.limits
	switch {
	case err != nil && !errors.Is(err, ErrGap):
		return err
	case reached && target.Name != "":
		return c.checkOneRestorePoint(ctx, line, target.Name, b, end)
	case reached && !target.Time.IsZero() && cfg.TargetTimeline == 0:
		return c.checkNotAbandoned(ctx, plan, target.Time)
	case reached || err == nil && records.err == nil:
		return nil
	case records.minimal:
		return refuse(ErrGap, fmt.Sprintf("take a new backup; --target-lsn %v recovers what came before", records.previous), "%v", records.err)
	case cfg.AcceptGap && !hasTarget && records.valid >= b.End:
		cfg.Logger.Warn("recovery will end early, and later commits will be missing", "position", records.valid, "error", cmp.Or(records.err, err))
		return nil
	case records.err != nil:
		return refuse(ErrGap, "wpd pg verify "+c.name+" shows what can be restored; without a target, --accept-gap ends recovery at the damage",
			"the WAL of database %s is damaged, and recovery from backup %s would end at %v: %v", c.name, b.ID, records.valid, records.err)
	}
	return err
}

// checkOneRestorePoint refuses a name that was used again since the backup. PostgreSQL would stop at its first use.
func (c *catalog) checkOneRestorePoint(ctx context.Context, line *timeline, name string, b Backup, end Position) error {
	const shownMax = 5
	var points []string
	err := c.scanWAL(ctx, line, b.Start, end, func(r *walRecord) bool {
		if has, at := r.restorePoint(); has == name {
			points = append(points, fmt.Sprintf("%v (%s)", r.start, at.Format(time.RFC3339Nano)))
		}
		return true
	})
	if n := len(points); n > 1 {
		return refuse(ErrConflict, "choose one with --target-lsn", "%d restore points since backup %s have the name %q; the last ones are at %s",
			n, b.ID, name, strings.Join(points[max(0, n-shownMax):], ", "))
	}
	if errors.Is(err, ErrGap) {
		return nil // recovery stops before it
	}
	return err
}

// checkNotAbandoned refuses a time at which the database was on a timeline that a failover has abandoned since.
// The plan would restore the state at the fork instead, without the commits that the database had at that time.
func (c *catalog) checkNotAbandoned(ctx context.Context, plan *Restored, target time.Time) error {
	line, restored := c.timeline(plan.Timeline), plan.Backup.Finished
	if plan.LastCommit.After(restored) {
		restored = plan.LastCommit
	}
	for _, t := range slices.Backward(c.timelines) {
		if t == line {
			continue
		}
		stored, err := c.timelineStatus(ctx, t)
		if err != nil && !errors.Is(err, ErrGap) {
			return err
		}
		from := stored.From
		if i := slices.IndexFunc(line.ancestors, func(a ancestor) bool { return a.timeline == t.ID }); i >= 0 {
			from = max(from, line.ancestors[i].end)
		}
		if from >= stored.To || stored.LastStored.Before(restored) {
			continue
		}
		var next time.Time // the first commit that is later than all that the plan restores
		if err := c.scanWAL(ctx, t, from, stored.To, func(r *walRecord) bool {
			if _, at, ok := r.transactionEnd(); ok && at.After(restored) {
				next = at
			}
			return next.IsZero()
		}); err != nil && !errors.Is(err, ErrGap) {
			return err
		}
		if !next.IsZero() && !next.After(target) {
			return refuse(ErrConflict, fmt.Sprintf("add --target-timeline %d for the database as it was then, or --target-timeline %d to leave those commits out", t.ID, line.ID),
				"by that time the abandoned timeline %d had commits that timeline %d lacks, such as one at %s", t.ID, line.ID, next.Format(time.RFC3339Nano))
		}
	}
	return nil
}
