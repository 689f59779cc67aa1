package adopt

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/security/keys"
	"github.com/wpd-io/wpd/wal/base"
)

// findBases returns the finished bases that no log is known to have made, the oldest first. A fork may have inherited
// them. It sets the field keyErr of the logs that it cannot decrypt.
func (a *adoption) findBases(ctx context.Context, logs *sealedLogs, all []*remains) (found []*fragment.Base, _ error) {
	for _, r := range all {
		l := r.log
		mayBeBase := fsm.IsBase(l.Name) || hasSubstituteName(l)
		if !mayBeBase || a.usedByItsOwner(l.ID) || r.afterGaps() > 1 {
			continue
		}
		b := &base.Base{Base: fragment.Base{Log: l.ID, Key: l.Config.Key, Tail: r.end}}
		b.Open = func(ctx context.Context, from, _ fragment.LSN) (base.Pieces, error) {
			return base.Pull(logs.Read(ctx, l, from), func(e positions.Entry) (fragment.LSN, []byte) { return e.LSN, e.Data }), nil
		}
		isBase, err := base.Recover(ctx, b, fragment.Micros(time.Now().UnixMicro()))
		switch {
		case errors.Is(err, keys.ErrErased):
		case errs.Has[*keyError](err):
			r.keyErr = err
		case err != nil && !errs.Damaged(err):
			return nil, fmt.Errorf("read log %s: %w", l.Name, err)
		case isBase:
			found = append(found, &b.Base)
		}
	}
	slices.SortFunc(found, func(x, y *fragment.Base) int { return cmp.Compare(x.Log, y.Log) })
	return found, nil
}

// serveLeftBases serves the bases that an earlier recovery could not read, and has left as logs of blocks.
func (a *adoption) serveLeftBases(ctx context.Context) error {
	logs := a.sealedLogs()
	defer logs.close()
	var all []*remains
	for l := range a.state.Logs(substitutePrefix) {
		limited := l.Config.RetentionAge != 0 || l.Config.RetentionBytes != 0 || l.Config.Compaction.Enabled
		usedAsLog := limited || l.First > 1 || len(l.Holds)+len(l.Snapshots) > 0 || l.Fork != nil
		if usedAsLog {
			continue
		}
		end, err := logs.End(ctx, l)
		if err != nil {
			return err
		}
		all = append(all, &remains{log: l, end: end})
	}
	bases, err := a.findBases(ctx, logs, all)
	if err != nil || len(bases) == 0 {
		return err
	}
	if err := a.keepDataLogs(all, bases, nil, nil); err != nil {
		return err
	}
	a.updateReport()
	return nil
}

// usedByItsOwner reports whether a log that is older than a base has it. Younger ones are forks.
func (a *adoption) usedByItsOwner(id fragment.LogID) bool {
	oldest := a.state.BaseUser(id)
	return oldest != nil && oldest.ID < id
}

// matchBases returns, by log, the bases of the cleanings whose input is collected. Only the metadata and its name say
// whose a base is. One without a name counts if it fits exactly one log.
func (a *adoption) matchBases(ctx context.Context, logs *sealedLogs, all []*remains, bases []*fragment.Base) (map[fragment.LogID]*fragment.Base, error) {
	var incomplete, intact []*remains
	for _, r := range all {
		_, there := a.state.Log(r.log.Base.ID())
		r.baseGone = r.log.Base != nil && !there
		if r.baseGone || r.afterGaps() > r.log.First {
			incomplete = append(incomplete, r)
		} else {
			intact = append(intact, r)
		}
	}
	matched := make(map[fragment.LogID]*fragment.Base)
	proven := make(map[fragment.LogID]bool)
	for _, b := range bases {
		l, _ := a.state.Log(b.Log)
		owner, err := a.ownerOf(ctx, logs, l, b, incomplete, intact)
		if err != nil {
			return nil, err
		}
		if owner != nil && (owner.proven || !proven[owner.log.ID]) {
			matched[owner.log.ID] = b
			proven[owner.log.ID] = owner.proven
		}
	}
	for _, r := range incomplete {
		if b := matched[r.log.ID]; b != nil && !proven[r.log.ID] {
			a.report.conflict("log %s (%d) gets a cleaned part (id %d), which ends where it begins and fits no other log: check its entries before LSN %d",
				r.log.Name, r.log.ID, b.Log, b.To)
		}
	}
	return matched, nil
}

// dataOwner returns the log that a base or the data of a snapshot is named after.
func dataOwner(name string) (fragment.LogID, bool) {
	if fsm.IsBase(name) {
		return copies.BaseOwner(name)
	}
	return fsm.SnapshotOwner(name)
}

// keepDataLogs keeps the bases and snapshots that may stand for collected entries, because later steps delete those that
// no log uses. What cannot be read here becomes an ordinary log.
func (a *adoption) keepDataLogs(all []*remains, bases []*fragment.Base, matched map[fragment.LogID]*fragment.Base, incomplete map[fragment.LogID]bool) error {
	needed := func(l *fsm.Log) bool {
		owner, isData := dataOwner(l.Name)
		replaced := fsm.IsBase(l.Name) && matched[owner] != nil
		return isData && incomplete[owner] && !replaced
	}
	unclaimed := func(l *fsm.Log) bool {
		owner, named := dataOwner(l.Name)
		leftNoTrace := owner > a.in.Base.HighestLog() && len(a.stays[owner]) == 0 // as a fork without entries of its own
		return !a.state.InUse(l.ID) && (!named || leftNoTrace || needed(l))
	}
	unknownSource := fragment.Ancestor{Log: a.state.HighestLog(), Name: "recovered-unknown"} // no user's log has this id
	for _, b := range bases {
		l, _ := a.state.Log(b.Log)
		_, named := dataOwner(l.Name)
		if unclaimed(l) {
			if err := a.serveBase(b, unknownSource); err != nil {
				return fmt.Errorf("serve the cleaned entries in log %s: %w", l.Name, err)
			}
		}
		if user := a.state.BaseUser(l.ID); user != nil && !named {
			if err := a.rename(l, fsm.BaseName(user.ID, uint64(l.ID))); err != nil {
				return err
			}
		}
	}
	encrypted := make(map[fragment.LogID]bool)
	for _, r := range all {
		encrypted[r.log.ID] = r.keyErr != nil
	}
	for _, l := range slices.Collect(a.state.Logs(fsm.InternalPrefix)) {
		keep := needed(l) || encrypted[l.ID] && unclaimed(l)
		if !keep || a.state.InUse(l.ID) {
			continue
		}
		owner, _ := dataOwner(l.Name)
		a.report.conflict("log %s may hold a snapshot or the cleaned part of log %d, whose earlier entries are collected: it is called %s now", l.Name, owner, substituteName(l.ID))
		if err := a.rename(l, substituteName(l.ID)); err != nil {
			return err
		}
	}
	return nil
}

// serveBase adds a log that has only the entries of a base. That is what a fork at the base's end is.
func (a *adoption) serveBase(b *fragment.Base, source fragment.Ancestor) error {
	l := fsm.Log{
		ID: a.state.HighestLog() + 1, Config: fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault, Key: b.Key}, Created: b.Appended,
		First: b.To, Base: b, Fork: &fragment.Fork{At: b.To, Time: b.Appended, Ancestors: []fragment.Ancestor{source}},
	}
	l.Name = substituteName(l.ID)
	if err := a.apply(fsm.NewCreateLog(l.Name, l.Config, l.Created)); err != nil { // only this gives out an id
		return err
	}
	if err := a.replace(&l, l); err != nil {
		return err
	}
	a.report.Logs = append(a.report.Logs, RecoveredLog{Name: l.Name, ID: l.ID, State: logAdopted, Tail: b.To})
	a.report.conflict("log %s serves the cleaned part (id %d) of an unknown or deleted log, before LSN %d: read it, and delete it unless another log lacks those entries", l.Name, b.Log, b.To)
	return nil
}

func (a *adoption) rename(l *fsm.Log, name string) error {
	renamed := *l.Unpacked()
	renamed.Name = name
	return a.replace(l, renamed)
}
