package fsm

import (
	"cmp"
	"iter"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// The trash has copies of the records of logs, as they were before a command that releases entries. A copy is no log:
// nothing finds it by id or name, so a deleted log stays deleted. But it counts in Uses, so its entries stay.
// A copy needs only what its log still needed, which keeps the rule that what is needed never grows.

// LevelTrash is the feature level of the trash.
const LevelTrash uint64 = 6

// TrashReason says which change an item was kept from.
type TrashReason uint32

// The reasons for an item.
const (
	TrashDeleted    TrashReason = 1
	TrashTrimmed    TrashReason = 2
	TrashRetention  TrashReason = 3 // a limit was set or lowered
	TrashCompaction TrashReason = 4 // compaction by key was turned on, or its minimum lag or tombstone age was lowered
)

// TrashItem is a log, or all partitions of a topic, as they were before one command.
type TrashItem struct {
	// ID is taken from the ids of logs, together with one more for each further partition that it has at first. No log
	// ever has them, so they can stand for those partitions wherever something is stored by log.
	ID     fragment.LogID
	Reason TrashReason
	Time   fragment.Micros
	Owner  string       // the token that made the change; empty: none did
	Logs   []TrashedLog // by partition
	// Restored is partition 0 of the logs that were made from the item, whose ids are consecutive; 0: there are none.
	// The item stays until the positions of groups and cursors have followed.
	Restored fragment.LogID
	// RestoredGroups are the groups that get their offsets in those logs; nil: all.
	RestoredGroups *GroupPatterns

	commits []trashCommit // ascending
}

// TrashedLog is the copy of a log's record, without holds. The log itself may still exist.
type TrashedLog struct {
	*Log
	// Tail is the LSN at which the copy ends, unless its last extent ends earlier. 0 means that it ends with that
	// extent, which is how a deleted log keeps the entries that were acknowledged during its deletion.
	// From LevelExactRestores on, a copy without a Tail also gets the later extents of its log.
	Tail fragment.LSN
}

// Whole reports whether the item has all partitions of its topic. A trim keeps only one.
func (t *TrashItem) Whole() bool { return len(t.Logs) == t.Logs[0].Partitions() }

// ids returns how many ids the item has taken. A partition that it got later is newer than the item, and has none.
func (t *TrashItem) ids() (n fragment.LogID) {
	for _, l := range t.Logs {
		if l.ID < t.ID {
			n++
		}
	}
	return n
}

// Name returns the name of the item's topic or log.
func (t *TrashItem) Name() string {
	if !t.Whole() {
		return t.Logs[0].Name
	}
	topic, _ := SplitPartition(t.Logs[0].Name)
	return topic
}

// Keys returns the keys that reading the item's logs takes.
func (t *TrashItem) Keys() (all []fragment.KeyID) {
	for _, l := range t.Logs {
		for _, id := range l.Keys() {
			if !slices.Contains(all, id) {
				all = append(all, id)
			}
		}
	}
	return all
}

// TrashWindow returns how long the trash keeps an item. 0 means that it takes none.
func (s *State) TrashWindow() fragment.Micros { return s.trashWindow }

// Trash yields the items of the trash, the oldest first.
func (s *State) Trash() iter.Seq[*TrashItem] { return ascend(s.trash) }

// TrashItem returns an item by its id.
func (s *State) TrashItem(id fragment.LogID) (*TrashItem, bool) {
	return s.trash.Get(&TrashItem{ID: id})
}

// TrashSharing yields the items and partitions that are a copy of a log, share its extents, or have it as their
// base or as the data of a snapshot. The oldest item comes first.
func (s *State) TrashSharing(id fragment.LogID) iter.Seq2[*TrashItem, int] {
	return func(yield func(*TrashItem, int) bool) {
		s.trashLinks.AscendRange(trashLink{log: id}, trashLink{log: id + 1}, func(k trashLink) bool {
			item, _ := s.TrashItem(k.item)
			return yield(item, k.partition)
		})
	}
}

// trashLink leads from a log to a partition of an item that TrashSharing yields for it.
type trashLink struct {
	log, item fragment.LogID
	partition int
}

func (a trashLink) less(b trashLink) bool {
	return cmp.Or(cmp.Compare(a.log, b.log), cmp.Compare(a.item, b.item), cmp.Compare(a.partition, b.partition)) < 0
}

// eachLink calls Delete or ReplaceOrInsert of State.trashLinks for each link to an item.
func (t *TrashItem) eachLink(do func(trashLink) (trashLink, bool)) {
	for p, l := range t.Logs {
		link := func(id fragment.LogID) { do(trashLink{log: id, item: t.ID, partition: p}) }
		link(l.ID)
		if l.Base != nil {
			link(l.Base.Log)
		}
		for _, x := range l.Snapshots {
			link(x.Data)
		}
		for _, x := range l.Shared() {
			link(x.Log)
		}
	}
}

func (s *State) putTrashItem(t *TrashItem) {
	storeTrashItem(s, t)
	t.eachLink(s.trashLinks.ReplaceOrInsert)
}

// dropTrashItem also deletes the bases and snapshots that only the item needed.
func (s *State) dropTrashItem(t *TrashItem) {
	if stored, ok := s.trash.Delete(t); ok {
		s.trashFootprint.addItem(stored, -1)
	}
	t.eachLink(s.trashLinks.Delete)
	for _, l := range t.Logs {
		s.dropUnusedBase(l.Base.ID())
		s.dropUnusedSnapshots(l.Log)
	}
}

// appendTrashUses is the part of Uses that the trash has.
func (s *State) appendTrashUses(uses []Use, id fragment.LogID, a fragment.Attachment) []Use {
	for item, p := range s.TrashSharing(id) {
		l := item.Logs[p]
		if l.ID == id && l.hasAttachment(a) {
			uses = append(uses, Use{Log: l.Log, Range: Range{l.First, cmp.Or(l.Tail, NoEnd)}, Trash: item})
		} else if r, ok := l.sharedRange(id, a); ok {
			uses = append(uses, Use{Log: l.Log, Range: r, Trash: item})
		}
	}
	return uses
}

// trashedLogs yields the copies of logs in the trash.
func (s *State) trashedLogs() iter.Seq[*Log] {
	return func(yield func(*Log) bool) {
		for item := range s.Trash() {
			for _, l := range item.Logs {
				if !yield(l.Log) {
					return
				}
			}
		}
	}
}
