package snapshots

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// Unfinished finds the data logs of the snapshots that are not committed, at a cost that does not grow with the others.
// The zero value is ready, and safe for concurrent use.
type Unfinished struct {
	mu   sync.Mutex
	mark fsm.Mark
	logs map[fragment.LogID]*fsm.Log
}

// list relies on this: the command that takes a data log's last user away also deletes it.
func (u *Unfinished) list(s *fsm.State) []*fsm.Log {
	u.mu.Lock()
	defer u.mu.Unlock()
	changed, all, next := fsm.ChangedLogs(s, u.mark)
	u.mark = next
	if all {
		u.logs = make(map[fragment.LogID]*fsm.Log)
	}
	for id, l := range changed {
		if l != nil && strings.HasPrefix(l.Name, fsm.SnapshotPrefix) && !s.InUse(id) {
			u.logs[id] = l
		} else {
			delete(u.logs, id)
		}
	}
	maps.DeleteFunc(u.logs, func(id fragment.LogID, _ *fsm.Log) bool { return s.InUse(id) })
	return slices.Collect(maps.Values(u.logs))
}
