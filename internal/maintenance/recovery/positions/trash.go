package positions

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// LimitInTrash is Limit for a log that only the trash has. It returns lsn for any other log, and for one that did
// not go on after the recovery: a restore lowers the position to the end of that.
func (r *Recovery) LimitInTrash(log fragment.LogID, lsn fragment.LSN) fragment.LSN {
	r.cluster.View(func(s *fsm.State) {
		if _, exists := s.Log(log); exists {
			return
		}
		for item, p := range s.TrashSharing(log) {
			copied := item.Logs[p]
			if copied.ID != log {
				continue
			}
			if end, _ := s.EndAfter(copied.Log, r.before); end != 0 {
				lsn = min(lsn, end)
			}
		}
	})
	return lsn
}
