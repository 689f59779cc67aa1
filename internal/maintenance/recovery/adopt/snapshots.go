package adopt

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/offline"
)

// Only the metadata tell which snapshots were committed, but attach records also tell of trims. A trim that the
// base lacks may rely on a snapshot that it lacks too. So a recovery undoes both: the log keeps the trim point
// and the snapshots of the base. The collector has deleted nothing that the base needs.

// findSnapshotLogs fills in a.snapshotted. It must run before any log is adopted.
func (a *adoption) findSnapshotLogs() error {
	a.snapshotted = make(map[fragment.LogID]bool)
	for l := range a.state.Logs("") {
		if len(l.Snapshots) > 0 {
			a.snapshotted[l.ID] = true
		}
		if owner, ok := fsm.SnapshotOwner(l.Name); ok {
			a.snapshotted[owner] = true
		}
	}
	newForks := make(map[fragment.LogID]*fragment.Fork)
	for id, stays := range a.stays {
		f := describeLog(id, stays)
		if owner, ok := fsm.SnapshotOwner(f.Name); ok {
			a.snapshotted[owner] = true
		}
		if f.Fork != nil && id > a.in.Base.HighestLog() {
			newForks[id] = f.Fork
		}
	}
	// A new fork gets its first entries and its snapshots from its ancestors, so they all keep their trim points.
	// Ancestors have lower ids. The first pass reaches them, and the second their other forks.
	ids := slices.Sorted(maps.Keys(newForks))
	for _, id := range ids {
		for _, ancestor := range newForks[id].Ancestors {
			a.snapshotted[ancestor.Log] = a.snapshotted[ancestor.Log] || a.snapshotted[id]
		}
	}
	for _, id := range ids {
		for _, ancestor := range newForks[id].Ancestors {
			a.snapshotted[id] = a.snapshotted[id] || a.snapshotted[ancestor.Log]
		}
	}
	return nil
}

// snapshottedFirst returns the trim point of a log that may have had snapshots. known is nil if the base lacks the log.
func snapshottedFirst(known *fsm.Log, stays []offline.FoundStay) fragment.LSN {
	if known != nil {
		return known.Start()
	}
	for _, s := range slices.Backward(stays) {
		if s.Attached != nil && s.Attached.Fork != nil {
			return max(s.Attached.Trim, 1) // the record has no earlier shared extents; see forkAgain
		}
	}
	return 1
}

// reconcileSnapshots gives new forks their snapshots, and deletes the snapshots that do not count. All chains must be sealed.
func (a *adoption) reconcileSnapshots(ctx context.Context) error {
	logs := a.sealedLogs()
	defer logs.close()
	for _, id := range slices.Sorted(maps.Keys(a.snapshotted)) {
		l, ok := a.state.Log(id)
		if !ok || !a.snapshotted[id] {
			continue
		}
		if l.Fork != nil && id > a.in.Base.HighestLog() {
			if err := a.forkAgain(l.Unpacked()); err != nil {
				return fmt.Errorf("give fork %s its snapshots: %w", l.Name, err)
			}
			l, _ = a.state.Log(id)
		}
		if err := a.checkSnapshots(ctx, logs, l); err != nil {
			return fmt.Errorf("check the snapshots of log %s: %w", l.Name, err)
		}
	}
	a.report.Logs = slices.DeleteFunc(a.report.Logs, func(l RecoveredLog) bool { return isSnapshotData(l.Name) })
	a.report.Dropped = slices.DeleteFunc(a.report.Dropped, func(l DroppedLog) bool { return isSnapshotData(l.Name) })
	for _, data := range slices.Collect(a.state.Logs(fsm.SnapshotPrefix)) {
		if a.state.InUse(data.ID) {
			continue
		}
		if err := a.remove(data); err != nil {
			return fmt.Errorf("delete the unused snapshot %s: %w", data.Name, err)
		}
		ownerID, _ := fsm.SnapshotOwner(data.Name)
		if owner, ok := a.state.Log(ownerID); ok {
			a.report.drop(foundLog{Log: *data}, fmt.Sprintf("is a snapshot of log %s that was not committed when the metadata were saved", owner.Name))
		}
	}
	return nil
}

func isSnapshotData(name string) bool {
	_, ok := fsm.SnapshotOwner(name)
	return ok
}

// forkAgain makes a fork that the base lacks begin where its nearest ancestor now does, with that log's snapshots.
func (a *adoption) forkAgain(l *fsm.Log) error {
	source, at := a.nearestAncestor(l)
	if source == nil || source.First > l.First || at < l.First || a.onlyForkHasBase(l, source) {
		if l.Start() > 1 {
			a.report.conflict("log %s (%d) is a fork that begins at LSN %d, and its snapshot is lost with its source", l.Name, l.ID, l.Start())
		}
		return nil
	}
	fork := *l.Fork
	fork.Shared = nil
	for _, x := range chainmeta.StoredExtents(source) {
		x.End = min(cmp.Or(x.End, fork.At), fork.At)
		if x.Log == source.ID {
			x.Key = source.Config.Key
		}
		if x.End > max(x.First, source.First) && x.First < at {
			x.End = min(x.End, at)
			fork.Shared = append(fork.Shared, x)
		}
	}
	fork.Shared = append(fork.Shared, l.Fork.From(at)...)

	again := *l
	again.Fork = &fork
	again.First = source.First
	again.Base = source.Base
	again.Snapshots = slices.DeleteFunc(slices.Clone(source.Snapshots), func(x fsm.LogSnapshot) bool { return x.Next > at })
	if err := a.remove(l); err != nil {
		return err
	}
	if err := a.put(again); err != nil {
		a.report.conflict("log %s (%d) is a fork that cannot get the snapshots of log %s: %v", l.Name, l.ID, source.Name, err)
		return a.put(*l)
	}
	if i := slices.IndexFunc(a.report.Logs, func(r RecoveredLog) bool { return r.ID == l.ID }); i >= 0 {
		a.report.Logs[i].First = again.Start()
	}
	return nil
}

// onlyForkHasBase reports whether a fork's base has entries that its source can read neither from a base nor otherwise.
func (a *adoption) onlyForkHasBase(fork, source *fsm.Log) bool {
	_, forkHas := a.state.Log(fork.Base.ID())
	_, sourceHas := a.state.Log(source.Base.ID())
	return forkHas && !sourceHas && source.First > fork.Start()
}

// nearestAncestor returns a fork's nearest ancestor that exists, and the LSN up to which the two
// certainly have the same entries. The log is nil if there is none, or if that LSN is unknown.
func (a *adoption) nearestAncestor(l *fsm.Log) (*fsm.Log, fragment.LSN) {
	for i, ancestor := range l.Fork.Ancestors {
		source, ok := a.state.Log(ancestor.Log)
		if !ok {
			continue
		}
		if i == 0 {
			return source, l.Fork.At
		}
		var at fragment.LSN
		for _, x := range l.Shared() {
			if x.Log <= source.ID {
				at = x.End
			}
		}
		return source, at
	}
	return nil, 0
}

// checkSnapshots reports the snapshots whose data the bucket lacks. It deletes those beyond the log's end,
// because new entries will get LSNs that they include. Only an incomplete bucket has either.
func (a *adoption) checkSnapshots(ctx context.Context, logs *sealedLogs, l *fsm.Log) error {
	end, err := logs.End(ctx, l)
	if err != nil {
		return err
	}
	for _, x := range l.Snapshots {
		if end != 0 && x.Next > end {
			a.report.conflict("log %s (%d) ends before LSN %d, so its snapshot of the entries before LSN %d is deleted", l.Name, l.ID, end, x.Next)
			if err := a.apply(fsm.NewDeleteSnapshot(l.ID, x.Data)); err != nil {
				return err
			}
			continue
		}
		data, ok := a.state.Log(x.Data)
		if !ok {
			a.report.conflict("log %s (%d): the data of its snapshot %d is gone", l.Name, l.ID, x.Data)
			continue
		}
		stored, err := logs.End(ctx, data)
		if err != nil {
			return err
		}
		want := fragment.LSN(x.Chunks) + 1
		incomplete := stored != 0 && stored < want
		if incomplete && a.state.SnapshotUser(x.Data).ID == l.ID {
			a.report.lose(data, stored, want)
		}
	}
	return nil
}
