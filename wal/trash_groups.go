package wal

import (
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/security/auth"
)

// allowedGroups returns the groups that the restore may give offsets to; nil: all. Under its own name, a topic only
// gives each group back what it had. Under another name it adds to the groups, as the copy into a fork does.
func (r *trashRestore) allowedGroups(caller *auth.Call) *fsmpb.GroupPatterns {
	patterns, all := caller.GroupPatterns()
	hasGroups := r.node.Positions != nil && r.node.HasGroups()
	if all || !hasGroups || r.answer.Name == r.item.Name() {
		return nil
	}
	return &fsmpb.GroupPatterns{Patterns: patterns}
}
