package compaction

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/trash"
)

// Trashed is the entries of a row that no log needs, and that stay until an item of the trash goes.
type Trashed struct {
	Item    fragment.LogID
	Entries uint64
}

// needs returns the need of each element of x.Logs. With TrashApart, the uses of the trash are
// not part of it, and are returned beside it.
func (s *Survey) needs(x *fragment.Index) (needs []need, ofTrash [][]fsm.Use) {
	ofTrash = make([][]fsm.Use, len(x.Logs))
	if !s.TrashApart {
		return needsOf(func(f func(*fsm.State)) { f(s.State) }, x), ofTrash
	}
	needs = make([]need, len(x.Logs))
	for i, l := range x.Logs {
		keeper, _ := trash.Keeper(s.State, l.Log)
		for _, u := range trash.Uses(s.State, l.Log, l.Attachment) {
			if u.Trash == nil {
				u.Trash = keeper
			}
			if u.Trash == nil {
				needs[i].uses = append(needs[i].uses, u)
			} else {
				ofTrash[i] = append(ofTrash[i], u)
			}
		}
		needs[i].ranges = fsm.Union(needs[i].uses)
	}
	return needs, ofTrash
}

// trashedOf returns which items keep how much of a row.
func trashedOf(uses []fsm.Use, row fragment.Row) (all []Trashed) {
	for _, u := range uses {
		if entries := u.Count(row.First, row.End()); entries > 0 {
			all = append(all, Trashed{Item: u.Trash.ID, Entries: entries})
		}
	}
	return all
}
