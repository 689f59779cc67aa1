package adopt

import (
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/trash"
)

// restartTrashWindow gives the operator a whole window for the items, however old the metadata are.
func (a *adoption) restartTrashWindow() error {
	for range a.state.Trash() {
		a.report.TrashItems++
	}
	if a.report.TrashItems == 0 {
		return nil
	}
	if err := a.apply(a.state.NewRestartTrashWindow(fragment.Micros(time.Now().UnixMicro()))); err != nil {
		return fmt.Errorf("restart the window of the trash: %w", err)
	}
	return nil
}

// defaultTrashWindow gives a cluster the window of a new one, if it has no metadata or they are older than the trash.
// If the operator had turned the trash off, that only delays deletions.
func (a *adoption) defaultTrashWindow() error {
	if !a.in.Fresh && a.in.Base.Cluster().Feature >= fsm.LevelTrash {
		return nil
	}
	if err := a.apply(fsm.NewSetTrashWindow(fragment.Micros(trash.DefaultWindow.Microseconds()))); err != nil {
		return fmt.Errorf("set the window of the trash: %w", err)
	}
	a.report.TrashWindowReset = true
	return nil
}

// appendTrashedExtents adds, by chain, the ranges that only the trash needs.
func (a *adoption) appendTrashedExtents(all map[fragment.Epoch][]logExtent) {
	for _, n := range trash.Needs(a.state) {
		x := logExtent{log: n.Log, SharedExtent: n.Extent, from: n.From}
		x.End = n.To
		if n.To == fsm.NoEnd {
			x.End = 0
		}
		all[x.Epoch] = append(all[x.Epoch], x)
	}
}
