package offline

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/trash"
)

// noteTrash adds what only the trash needs. Readers do not see its logs, but Verify checks their entries as it
// does those that a fork shares.
func (m *metadata) noteTrash(s *fsm.State) {
	for _, n := range trash.Needs(s) {
		m.forks[n.Extent.Attachment] = append(m.forks[n.Extent.Attachment], n.Use)
	}
	m.trashedBases = make(map[fragment.LogID]*fsm.Log)
	for item := range s.Trash() {
		for _, l := range item.Logs {
			m.trashed = append(m.trashed, l.Log)
			if len(l.Keys()) > 0 {
				m.trashedWithKeys = append(m.trashedWithKeys, trash.Marked(l.Log))
			}
			if _, keeper := trash.Keeper(s, l.Base.ID()); keeper != nil {
				m.trashedBases[l.Base.ID()] = keeper
			}
		}
	}
}

// nameTrashedBases gives the problems of a base that only the trash needs to the log that has it.
func (v *verifier) nameTrashedBases() {
	v.r.giveToCleaned(func(base fragment.LogID) (fragment.LogID, string) {
		if l := v.meta.trashedBases[base]; l != nil {
			return l.ID, l.Name
		}
		return 0, ""
	})
}
