package trash

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// Keeper returns the newest item that needs a base or the data log of a snapshot, if only the trash needs it.
// It returns nil for any other log.
func Keeper(s *fsm.State, internal fragment.LogID) (newest *fsm.TrashItem) {
	l, ok := s.Log(internal)
	if !ok || !fsm.Internal(l.Name) || s.BaseUser(internal) != nil || s.SnapshotUser(internal) != nil {
		return nil
	}
	for item := range s.TrashSharing(internal) {
		newest = item
	}
	return newest
}

// SplitUses divides State.Uses into those of logs and those of the trash, the oldest item first. A base or a
// snapshot that only the trash needs counts for the trash.
func SplitUses(s *fsm.State, log fragment.LogID, a fragment.Attachment) (ofLogs, ofTrash []fsm.Use) {
	keeper := Keeper(s, log)
	for _, u := range s.Uses(log, a) {
		if u.Trash == nil {
			u.Trash = keeper
		}
		if u.Trash == nil {
			ofLogs = append(ofLogs, u)
		} else {
			ofTrash = append(ofTrash, u)
		}
	}
	return ofLogs, ofTrash
}
