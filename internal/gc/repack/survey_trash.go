package repack

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/trash"
)

// Trashed is the entries of a row that no log needs, and that stay until an item of the trash goes.
type Trashed struct {
	Item    fragment.LogID
	Entries uint64
}

// trashNeed is what an item needs of a stay, and what the logs and the newer items need anyway.
type trashNeed struct {
	fsm.Use
	others fsm.Ranges
}

// needs returns the need of each element of x.Logs. With TrashApart, those of the trash are not part of it.
func (s *Survey) needs(x *fragment.Index) ([]need, [][]trashNeed) {
	ofTrash := make([][]trashNeed, len(x.Logs))
	if !s.TrashApart {
		return needsOf(func(f func(*fsm.State)) { f(s.State) }, x), ofTrash
	}
	needs := make([]need, len(x.Logs))
	for i, l := range x.Logs {
		uses, trashed := trash.SplitUses(s.State, l.Log, l.Attachment)
		needs[i] = need{uses: uses, ranges: fsm.Union(uses)}
		ofTrash[i] = trashNeeds(needs[i].ranges, trashed)
	}
	return needs, ofTrash
}

// trashNeeds gives each entry that no log needs to the newest item that does, because that one goes last.
func trashNeeds(others fsm.Ranges, uses []fsm.Use) (needs []trashNeed) {
	for _, u := range slices.Backward(uses) {
		if others.Count(u.From, u.To) == u.Count(u.From, u.To) {
			continue
		}
		needs = append(needs, trashNeed{u, others})
		joined := []fsm.Use{u}
		for _, r := range others {
			joined = append(joined, fsm.Use{Range: r})
		}
		others = fsm.Union(joined)
	}
	return needs
}

// trashedOf returns which items keep how much of a row.
func trashedOf(needs []trashNeed, row fragment.Row) (all []Trashed) {
	for _, n := range needs {
		from, to := max(row.First, n.From), min(row.End(), n.To)
		if from >= to {
			continue
		}
		if entries := uint64(to-from) - n.others.Count(from, to); entries > 0 {
			all = append(all, Trashed{Item: n.Trash.ID, Entries: entries})
		}
	}
	return all
}
