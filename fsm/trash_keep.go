package fsm

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// Limits of the trash; see limits.go for what it takes to change them. An owner's oldest items make room for
// its new one. No item ever makes room for another owner's.
const (
	TrashOwnerItemsMax = 4096
	TrashOwnerLogsMax  = 16 * PartitionsMax
	TrashItemsMax      = 4 * TrashOwnerItemsMax // that many fit into one PurgeTrash
	TrashLogsMax       = 4 * TrashOwnerLogsMax
)

// TrashChange is what a command did to the trash.
type TrashChange struct {
	Kept    *TrashItem   // the new item; nil if there is none
	Full    bool         // the command would have kept an item, or added partitions to one, but there is no room
	Removed []*TrashItem // purged, or evicted to make room
}

// NewSetTrashWindow says how long the trash keeps an item, also one that it has already. 0 turns it off.
// Refused with *InvalidError.
func NewSetTrashWindow(window fragment.Micros) *fsmpb.Command {
	return &fsmpb.Command{Command: &fsmpb.Command_SetTrashWindow{SetTrashWindow: &fsmpb.SetTrashWindow{WindowMicros: int64(window)}}}
}

// NewPurgeTrash removes items, and skips those that are gone. Result.Trash lists the others.
func NewPurgeTrash(items []fragment.LogID) *fsmpb.Command {
	c := &fsmpb.PurgeTrash{}
	for _, id := range items {
		c.Items = append(c.Items, uint64(id))
	}
	return &fsmpb.Command{Command: &fsmpb.Command_PurgeTrash{PurgeTrash: c}}
}

// KeepInTrash makes a deletion, a change of the configuration or a trim keep its logs in the trash, if it releases
// entries and the trash is on. Result.Trash then says what became of that. Other commands stay as they are.
func KeepInTrash(c *fsmpb.Command, keep *fsmpb.KeepInTrash) {
	switch k := c.GetCommand().(type) {
	case *fsmpb.Command_DeleteLog:
		k.DeleteLog.Keep = keep
	case *fsmpb.Command_DeleteTopic:
		k.DeleteTopic.Keep = keep
	case *fsmpb.Command_ConfigureLog:
		k.ConfigureLog.Keep = keep
	case *fsmpb.Command_ConfigureTopic:
		k.ConfigureTopic.Keep = keep
	case *fsmpb.Command_Trim:
		k.Trim.Keep = keep
	}
}

// releaseReason says how a new configuration releases entries of a topic's logs; 0 if it does not. Logs that were
// never written have none, so a tool that creates a topic and then configures it leaves nothing in the trash.
func releaseReason(next LogConfig, logs ...*Log) TrashReason {
	if !slices.ContainsFunc(logs, (*Log).Written) {
		return 0
	}
	return next.Releases(logs[0].Config)
}

// Written reports whether a log may have had entries: it was attached, or is a fork.
func (l *Log) Written() bool { return len(l.Extents) > 0 || l.Fork != nil }

// Releases says how a configuration releases entries that the old one kept; 0 if it does not.
func (c LogConfig) Releases(old LogConfig) TrashReason {
	cleansSooner := c.Compaction.MinLag < old.Compaction.MinLag || tombstoneAge(c) < tombstoneAge(old)
	switch {
	case tighter(c.RetentionAge, old.RetentionAge), tighter(c.RetentionBytes, old.RetentionBytes):
		return TrashRetention
	case c.Compaction.Enabled && (!old.Compaction.Enabled || cleansSooner):
		return TrashCompaction
	}
	return 0
}

// tombstoneAgeDefault is api.TombstoneAgeDefault. Here it is part of the replicated function; see limits.go.
const tombstoneAgeDefault fragment.Micros = 24 * 60 * 60 * 1e6

func tombstoneAge(c LogConfig) fragment.Micros {
	return cmp.Or(c.Compaction.TombstoneAge, tombstoneAgeDefault)
}

// tighter compares limits, of which 0 is none.
func tighter[T fragment.Micros | uint64](next, old T) bool {
	return next != 0 && (old == 0 || next < old)
}

func (s *State) setTrashWindow(c *fsmpb.SetTrashWindow) error {
	if c.GetWindowMicros() < 0 {
		return &InvalidError{Field: "trash window", Reason: "is negative"}
	}
	since := fragment.Micros(c.GetSinceMicros())
	if since != 0 {
		s.trashSince = since
	}
	if since == 0 || s.Require(levelRestartKeepsWindow) != nil {
		s.trashWindow = fragment.Micros(c.GetWindowMicros())
	}
	return nil
}

func (s *State) purgeTrash(c *fsmpb.PurgeTrash) Result {
	s.deleted.forget(c.GetDeletionsThrough())
	change := &TrashChange{}
	for _, id := range c.GetItems() {
		if item, ok := s.TrashItem(fragment.LogID(id)); ok {
			s.dropTrashItem(item)
			change.Removed = append(change.Removed, item)
		}
	}
	return Result{Trash: change}
}

// keepInTrash adds an item for logs as they are before a command that can no longer be refused. It must
// run before their bases and snapshots are dropped.
func (s *State) keepInTrash(keep *fsmpb.KeepInTrash, reason TrashReason, logs ...*Log) *TrashChange {
	if keep == nil || reason == 0 || s.trashWindow == 0 || Internal(logs[0].Name) {
		return nil
	}
	item := &TrashItem{ID: s.highestLog + 1, Reason: reason, Time: fragment.Micros(keep.GetTimeMicros()), Owner: keep.GetOwner()}
	evicted, fits := s.makeRoomInTrash(item.Owner, len(logs))
	if !fits || len(item.Owner) > NameBytesMax || s.highestLog > highestMax-PartitionsMax {
		return &TrashChange{Full: true}
	}
	for p, l := range logs {
		copied := *l
		copied.Holds = nil
		kept := TrashedLog{Log: &copied}
		if tails := keep.GetTails(); p < len(tails) && tails[p] != 0 {
			// The log may have been trimmed, or have got a snapshot, since the proposer read its tail.
			kept.Tail = max(fragment.LSN(min(tails[p], lsnMax)), l.OwnFirst(), l.newestSnapshot().Next)
		}
		item.Logs = append(item.Logs, kept)
	}
	s.highestLog += fragment.LogID(len(logs))
	s.putTrashItem(item)
	for _, old := range evicted {
		s.dropTrashItem(old)
	}
	return &TrashChange{Kept: item, Removed: evicted}
}

// trashSize is what counts against the limits of the trash.
type trashSize struct{ items, logs int }

func (z *trashSize) add(items, logs int) {
	z.items += items
	z.logs += logs
}

// makeRoomInTrash returns the owner's items that must go so that a new one of so many logs fits. It changes nothing.
func (s *State) makeRoomInTrash(owner string, logs int) (evicted []*TrashItem, fits bool) {
	own := trashSize{1, logs}
	all := own
	var candidates []*TrashItem
	for item := range s.Trash() {
		all.add(1, len(item.Logs))
		if item.Owner == owner {
			own.add(1, len(item.Logs))
			candidates = append(candidates, item)
		}
	}
	for n := 0; ; n++ {
		ownFit := own.items <= TrashOwnerItemsMax && own.logs <= TrashOwnerLogsMax
		allFit := all.items <= TrashItemsMax && all.logs <= TrashLogsMax
		if ownFit && allFit {
			return slices.Clone(candidates[:n]), true
		}
		if n == len(candidates) {
			return nil, false
		}
		own.add(-1, -len(candidates[n].Logs))
		all.add(-1, -len(candidates[n].Logs))
	}
}
