package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd"
)

// Target says where recovery stops. At most one field is set. Without one, it goes on to the end of the WAL.
type Target struct {
	Time      time.Time
	Position  Position
	Name      string // of a restore point
	XID       XID    // without an epoch, as pg_waldump prints it, it matches in any
	Immediate bool   // as soon as the backup is consistent
}

// setting returns PostgreSQL's setting for the target. Without a target its name is empty.
func (t Target) setting() setting {
	switch {
	case !t.Time.IsZero():
		return setting{"recovery_target_time", t.Time.UTC().Format("2006-01-02 15:04:05.999999+00")}
	case t.Position != 0:
		return setting{"recovery_target_lsn", t.Position.String()}
	case t.Name != "":
		return setting{"recovery_target_name", t.Name}
	case t.XID != 0:
		return setting{"recovery_target_xid", fmt.Sprint(uint32(t.XID))}
	case t.Immediate:
		return setting{"recovery_target", "immediate"}
	}
	return setting{}
}

// stopsAt reports whether PostgreSQL ends its recovery at a record.
func (t Target) stopsAt(r *walRecord) bool {
	switch {
	case t.Position != 0:
		return r.start >= t.Position
	case t.Name != "":
		name, _ := r.restorePoint()
		return name == t.Name
	}
	xid, at, ok := r.transactionEnd()
	return ok && (t.XID != 0 && xid == uint32(t.XID) || t.XID == 0 && at.After(t.Time))
}

// planRestore picks the newest backup that leads to the target, and needs none of the damaged ones.
// PostgreSQL refuses to open if the WAL ends before the target, so the plan makes sure that it does not.
func (c *catalog) planRestore(ctx context.Context, cfg RestoreConfig, damaged map[string]error) (*Restored, error) {
	status := "wpd pg status " + c.name + " shows what can be restored"
	line := c.timeline(cmp.Or(cfg.TargetTimeline, c.newest().ID))
	if line == nil {
		return nil, refuse(wpd.ErrNotFound, status, "database %s has no timeline %d", c.name, cfg.TargetTimeline)
	}
	backups, which := c.backups, "the oldest backup"
	refusal := refuse(wpd.ErrNotFound, "wpd pg backup takes one", "database %s has no backup that leads to timeline %d", c.name, line.ID)
	if cfg.Backup != "" {
		i := slices.IndexFunc(backups, func(b Backup) bool { return b.ID == cfg.Backup })
		if i < 0 {
			return nil, refuse(wpd.ErrNotFound, "wpd pg backups "+c.name+" lists them", "database %s has no backup %q", c.name, cfg.Backup)
		}
		backups, which = backups[i:i+1], "backup "+cfg.Backup
		refusal = refuse(wpd.ErrNotFound, fmt.Sprint("add --target-timeline ", backups[0].Timeline), "%s does not lead to timeline %d", which, line.ID)
	}
	target := cfg.Target
	noTarget := target == (Target{})
	searched := ^Position(0) // the WAL from here on lacks the target
	for _, b := range slices.Backward(backups) {
		if !line.includes(b.Timeline, b.End) {
			continue
		}
		tooEarly := refuse(wpd.ErrNotFound, status, "the target is before %s, which ends at %v, at %s", which, b.End, b.Finished.Format(time.RFC3339Nano))
		timeTooEarly := !target.Time.IsZero() && target.Time.Before(b.Finished)
		positionTooEarly := target.Position != 0 && target.Position < b.End
		if timeTooEarly || positionTooEarly {
			refusal = tooEarly
			continue
		}
		if err := c.checkUsable(ctx, b, damaged); errors.Is(err, ErrGap) {
			cfg.Logger.Warn("skipping a backup that cannot be restored", "backup", b.ID, "error", err)
			refusal = err
			continue
		} else if err != nil {
			return nil, err
		}
		end, _, gap, err := c.reach(ctx, b, line)
		if err != nil {
			return nil, err
		}
		plan := &Restored{Backup: b, Timeline: line.ID, WALEnd: end}
		limit := end
		if gap != nil && cfg.AcceptGap && noTarget {
			cfg.Logger.Warn("recovery will end at a gap, and later commits will be missing", "position", end)
		}
		if cfg.AcceptGap {
			gap = nil
		} else if gap != nil {
			limit = end.segmentStart(c.segmentSize()) // Fetch refuses the segment that has the gap
		}
		switch {
		case noTarget && gap == nil:
			return plan, nil
		case target.Immediate && b.End <= limit:
			return plan, nil
		case noTarget || target.Immediate:
			return nil, gap
		}
		found, err := c.findTarget(ctx, line, target, b, limit, searched)
		otherEpoch := found.xid != 0 && found.xid != target.XID
		switch {
		case err != nil:
			return nil, err
		case otherEpoch && target.XID.epoch() != 0:
			refusal = refuse(wpd.ErrNotFound, "check the ID, or use --target-lsn",
				"transaction %d is of epoch %d, but recovery from backup %s would stop at transaction %d of epoch %d, which has the same lower 32 bits",
				target.XID, target.XID.epoch(), b.ID, found.xid, found.xid.epoch())
			searched = b.Start
			continue
		case found.at >= b.End:
			if otherEpoch {
				cfg.Logger.Warn("the target has no epoch; recovery stops at the transaction with the same lower 32 bits", "transaction", found.xid, "epoch", found.xid.epoch())
			}
			return plan, nil
		case found.at != 0:
			refusal = tooEarly
			continue
		}
		refusal = cmp.Or(gap, target.notFound(end, found.lastCommit, b))
		searched = b.Start
		if target.Name == "" && target.XID == 0 {
			break // an older backup does not make the WAL longer
		}
	}
	return nil, refusal
}

// checkUsable returns an ErrGap if b cannot be restored, or needs a backup that is known to be damaged.
func (c *catalog) checkUsable(ctx context.Context, b Backup, damaged map[string]error) error {
	chain, err := c.chain(b)
	for _, part := range chain {
		err = cmp.Or(err, damaged[part.ID])
	}
	if err == nil {
		_, err = c.openBackup(ctx, b)
	}
	return err
}

// foundTarget is the result of findTarget.
type foundTarget struct {
	at         Position  // of the record; 0 if there is none
	xid        XID       // for a Target.XID, the record's with its epoch; 0 before the backup's checkpoint
	lastCommit time.Time // before the record
}

// findTarget looks for a record that stops a recovery from b.
// The record ends by limit and starts before searched.
func (c *catalog) findTarget(ctx context.Context, line *timeline, t Target, b Backup, limit, searched Position) (found foundTarget, err error) {
	var next XID // at the last checkpoint
	scan := func(from Position) error {
		return c.scanWAL(ctx, line, from, limit, func(r *walRecord) bool {
			if t.stopsAt(r) {
				found.at = r.start
			} else if _, at, ok := r.transactionEnd(); ok {
				found.lastCommit = at
			} else if xid, ok := r.nextXID(); ok {
				next = xid
			}
			return found.at == 0 && r.start < searched
		})
	}
	from := max(b.Start, t.Position)
	if !t.Time.IsZero() {
		// Any later commit will do, and on a busy server the last segment has one.
		if err := scan(max(b.End, (max(limit, 1) - 1).segmentStart(c.segmentSize()))); found.at != 0 || err != nil && !errors.Is(err, ErrGap) {
			return found, err
		}
		from = b.End
	}
	err = scan(from)
	if found.at != 0 && t.XID != 0 && next != 0 {
		found.xid = next.nearest(uint32(t.XID))
	}
	return found, err
}

// notFound is the error for a target that the WAL from b to end lacks.
func (t Target) notFound(end Position, lastCommit time.Time, b Backup) error {
	const try = "leave the target out to recover everything"
	switch {
	case t.Name != "":
		return refuse(wpd.ErrNotFound, "check the name and --target-timeline", "the stored WAL from %v to %v has no restore point %q", b.Start, end, t.Name)
	case t.XID != 0:
		return refuse(wpd.ErrNotFound, "check the ID and --target-timeline", "transaction %d does not end in the stored WAL from %v to %v", t.XID, b.Start, end)
	case t.Position != 0:
		return refuse(wpd.ErrNotFound, try, "the target is not before the end of the stored WAL, %v: no record begins at or after it", end)
	case lastCommit.IsZero():
		return refuse(wpd.ErrNotFound, try, "the target is after the last commit, and PostgreSQL would not open: nothing was committed since backup %s", b.ID)
	}
	return refuse(wpd.ErrNotFound, try, "the target is after the last commit, at %s, and PostgreSQL would not open", lastCommit.Format(time.RFC3339Nano))
}
