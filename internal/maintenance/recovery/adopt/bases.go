package adopt

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/trash"
)

// deleteUnusedBases deletes the bases that no log uses, and reports those that the bucket lacks.
//
// A cleaning that the metadata do not know is undone by this. Nothing that they need was collected,
// so the log still has that cleaning's input. A backup may lack a part of its output.
func (a *adoption) deleteUnusedBases() error {
	for _, l := range slices.Collect(a.state.Logs("")) {
		if _, there := a.state.Log(l.Base.ID()); l.Base != nil && !there {
			a.report.lose(l, l.Start(), l.First)
		}
		if fsm.IsBase(l.Name) && !a.state.InUse(l.ID) {
			if err := a.remove(l); err != nil {
				return fmt.Errorf("delete the unused base %s: %w", l.Name, err)
			}
		}
	}
	a.report.Logs = slices.DeleteFunc(a.report.Logs, func(l RecoveredLog) bool { return fsm.IsBase(l.Name) })
	a.report.Dropped = slices.DeleteFunc(a.report.Dropped, func(l DroppedLog) bool { return fsm.IsBase(l.Name) })
	return nil
}

// nameCleanedLosses reports the losses of a base for the logs that use it. Their exact LSNs are in
// the base itself, which a recovery may have no key for.
func (r *Report) nameCleanedLosses(s *fsm.State) {
	for _, x := range r.Lost {
		for _, l := range trash.BaseUsers(s, x.ID) {
			lost := LostRange{Name: l.Name, ID: l.ID, From: l.Start(), To: l.First, Cleaned: true}
			if x.From < l.Base.Tail && !slices.Contains(r.Lost, lost) {
				r.Lost = append(r.Lost, lost)
			}
		}
	}
	r.Lost = slices.DeleteFunc(r.Lost, func(x LostRange) bool { return fsm.IsBase(x.Name) })
}
