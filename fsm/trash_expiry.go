package fsm

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// levelRestartKeepsWindow is the feature level from which a restart of the window cannot undo a concurrent change
// of its length.
const levelRestartKeepsWindow uint64 = 9

// NewRestartTrashWindow makes the window begin at now for the items that the trash has. It follows a recovery or a
// gap in time, so that an old backup or a wrong clock does not cost the trash in the first cycle.
func (s *State) NewRestartTrashWindow(now fragment.Micros) *fsmpb.Command {
	c := NewSetTrashWindow(s.trashWindow)
	c.GetSetTrashWindow().SinceMicros = int64(now)
	return c
}

// TrashExpiry returns when an item has outlived the window.
func (s *State) TrashExpiry(item *TrashItem) fragment.Micros {
	return max(item.Time, s.trashSince) + s.trashWindow
}

// TrashRecovered reports whether an item is older than the last restart of the window.
func (s *State) TrashRecovered(item *TrashItem) bool { return item.Time <= s.trashSince }
