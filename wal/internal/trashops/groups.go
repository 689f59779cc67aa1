package trashops

import (
	"fmt"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/wal/internal/metadata"
)

// allowedGroups returns the groups that the restore may give offsets to; nil: all. Under its own name, a topic only
// gives each group back what it had. Under another name it adds to the groups, as the copy into a fork does.
func (r *restore) allowedGroups(caller *auth.Call) (_ *fsmpb.GroupPatterns, err error) {
	patterns, all := caller.GroupPatterns()
	hasGroups := r.Node.Positions != nil && r.Node.HasGroups()
	if all || !hasGroups || r.answer.Name == r.item.Name() {
		return nil, nil
	}
	r.Meta.View(func(m *fsm.State) { err = m.Require(fsm.LevelRestoreGroups) })
	if err != nil {
		return nil, fmt.Errorf("restore under another name without the permission group on all groups: %w", metadata.Refusal(err))
	}
	return &fsmpb.GroupPatterns{Patterns: patterns}, nil
}
