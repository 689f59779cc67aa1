package fsm

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// NewRestartTrashWindow makes the window begin at now for the items that the trash has. A recovery proposes it, so
// that an old backup does not lose its trash in the first cycle.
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
