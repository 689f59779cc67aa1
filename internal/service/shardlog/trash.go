package shardlog

import (
	"iter"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// A shard follows the trash by itself. Before a round changes anything, it copies the positions in the logs of the
// items that the shard has not seen, and its entry stores the copies too. So an item has the positions that the shard
// had when its node learned of the change, however long the shard is idle and whichever node crashes.
// Until the copy is made, the positions in a deleted log stay in the table.

// Trash is how the tables of a Set take part in the trash.
type Trash struct {
	// Positions yields the positions in some logs, without their Partition.
	Positions func(t Table, in func(fragment.LogID) bool) iter.Seq2[fragment.LogID, KeptPosition]
	// Restore, unless nil, is called for each item whose restore has not finished, before the calls of
	// the first round that knows of it, and may be called again.
	Restore func(t Table, item *fsm.TrashItem)
}

func markOf(item *fsm.TrashItem) KeptMark { return KeptMark{ID: item.ID, Time: item.Time} }

// itemOf returns nil if the trash does not have the item.
func itemOf(m *fsm.State, mark KeptMark) *fsm.TrashItem {
	if item, ok := m.TrashItem(mark.ID); ok && markOf(item) == mark {
		return item
	}
	return nil
}

// copiesOf yields the items that have a copy of a log.
func copiesOf(m *fsm.State, log fragment.LogID) iter.Seq[*fsm.TrashItem] {
	return func(yield func(*fsm.TrashItem) bool) {
		for item, p := range m.TrashSharing(log) {
			if item.Logs[p].ID == log && !yield(item) {
				return
			}
		}
	}
}

// Drop makes a table forget what is about deleted logs, and about items that have left the trash.
func (s *Set) Drop(t Table) {
	if s.cfg.Trash == nil {
		t.Drop(s.Deleted)
		return
	}
	records := &t.progress().kept
	t.Drop(func(log fragment.LogID) bool { return s.Deleted(log) && !s.awaitsCopy(records, log) })
	s.dropRecords(records)
}

func (s *Set) dropRecords(records *keptRecords) {
	s.cfg.Meta.View(func(m *fsm.State) {
		records.Drop(func(mark KeptMark) bool { return mark.ID <= m.HighestLog() && itemOf(m, mark) == nil })
	})
}

// awaitsCopy reports whether an item has yet to get the positions in a log.
func (s *Set) awaitsCopy(records *keptRecords, log fragment.LogID) (awaits bool) {
	s.cfg.Meta.View(func(m *fsm.State) {
		for item := range copiesOf(m, log) {
			awaits = awaits || !records.HasSeen(markOf(item))
		}
	})
	return awaits
}

// followTrash keeps the positions of new items, and restores those of restored ones. A round that only reads
// leaves new items alone, so it needs no entry unless a restore changes its answers.
func (sh *Shard) followTrash(writes bool) {
	s := sh.set
	t := sh.table
	p := t.progress()
	if s.cfg.Trash == nil || s.cfg.ReadOnly {
		return
	}
	var highest fragment.LogID
	var newest KeptMark
	var unseen, restored []*fsm.TrashItem
	s.cfg.Meta.View(func(m *fsm.State) {
		if highest = m.HighestLog(); highest == p.followed {
			return // a new item and a restore both take ids
		}
		for item := range m.Trash() {
			newest = KeptMark{ID: item.ID, Time: max(newest.Time, item.Time)}
			if !p.kept.HasSeen(markOf(item)) {
				unseen = append(unseen, item)
			}
			if _, ok := m.Log(item.Restored); ok && s.cfg.Trash.Restore != nil {
				restored = append(restored, item)
			}
		}
	})
	if len(unseen) > 0 {
		if !writes && len(restored) == 0 {
			return
		}
		s.keep(t, unseen)
		p.kept.Seen = newest
	}
	for _, item := range restored {
		s.cfg.Trash.Restore(t, item)
	}
	p.followed = highest
}

// present returns the positions that a table has in the logs of each item.
func (s *Set) present(t Table, items ...*fsm.TrashItem) [][]KeptPosition {
	type place struct{ item, partition int }
	places := map[fragment.LogID][]place{}
	for i, item := range items {
		for partition, l := range item.Logs {
			places[l.ID] = append(places[l.ID], place{i, partition})
		}
	}
	byItem := make([][]KeptPosition, len(items))
	for log, position := range s.cfg.Trash.Positions(t, func(log fragment.LogID) bool { return places[log] != nil }) {
		for _, at := range places[log] {
			position.Partition = at.partition
			byItem[at.item] = append(byItem[at.item], position)
		}
	}
	return byItem
}

// keep adds the present positions to the records of items, where they replace those of the same partition and name.
func (s *Set) keep(t Table, items []*fsm.TrashItem) {
	records := &t.progress().kept
	before := records.Changes()
	for i, positions := range s.present(t, items...) {
		r := records.Get(markOf(items[i]))
		if len(positions) == 0 || r.Evicted {
			continue
		}
		positions = append(positions, r.Positions...)
		slices.SortStableFunc(positions, CompareKept)
		r.Positions = slices.CompactFunc(positions, func(a, b KeptPosition) bool { return CompareKept(a, b) == 0 })
		r.Owner = items[i].Owner
		records.Put(r)
	}
	if records.Changes() == before {
		return
	}
	s.dropRecords(records)
	if evicted := records.Evict(); len(evicted) > 0 {
		s.cfg.Logger.Warn("the trash has no room for all positions of "+s.cfg.Noun+"s, and gives up those of some items", "items", evicted)
	}
}

// KeepLate is for a call that has changed positions in logs which may be deleted, as the end of a transaction
// does. The item of the deletion gets those positions too.
func (s *Set) KeepLate(t Table, logs []fragment.LogID) {
	deletions := map[fragment.LogID]*fsm.TrashItem{}
	s.cfg.Meta.View(func(m *fsm.State) {
		for _, log := range logs {
			for item := range copiesOf(m, log) {
				if item.Reason == fsm.TrashDeleted && t.progress().kept.HasSeen(markOf(item)) {
					deletions[item.ID] = item
				}
			}
		}
	})
	if len(deletions) > 0 {
		s.keep(t, slices.Collect(maps.Values(deletions)))
	}
}

// Kept returns an item's positions in the order of CompareKept. The caller must not change them. If they were
// evicted, it returns the present ones. It is for Trash.Restore, and for a call that writes.
func (s *Set) Kept(t Table, item *fsm.TrashItem) (_ []KeptPosition, evicted bool) {
	r := t.progress().kept.Get(markOf(item))
	if !r.Evicted || item.Reason == fsm.TrashDeleted {
		return r.Positions, r.Evicted
	}
	positions := s.present(t, item)[0]
	slices.SortFunc(positions, CompareKept)
	return positions, true
}

// Restored returns the outcome that SetRestored has stored for the logs of item.Restored.
func Restored(t Table, item *fsm.TrashItem) (_ KeptOutcome, done bool) {
	r := t.progress().kept.Get(markOf(item))
	if r.Restored != item.Restored {
		return KeptOutcome{}, false
	}
	return r.Outcome, true
}

// SetRestored is a change of the round. It notes that the logs of item.Restored have got their positions in this
// shard, so that a repeated restore does not bring back those that were deleted since.
func SetRestored(t Table, item *fsm.TrashItem, outcome KeptOutcome) {
	records := &t.progress().kept
	r := records.Get(markOf(item))
	r.Restored = item.Restored
	r.Outcome = outcome
	records.Put(r)
}

// RestoredFrom returns the item whose unfinished restore has made a log, or nil.
func RestoredFrom(m *fsm.State, log fragment.LogID) *fsm.TrashItem {
	l, ok := m.Log(log)
	if !ok || l.Fork == nil || len(l.Fork.Ancestors) == 0 {
		return nil
	}
	for item, p := range m.TrashSharing(l.Fork.Ancestors[0].Log) {
		if item.Restored != 0 && item.Restored+fragment.LogID(p) == log {
			return item
		}
	}
	return nil
}

// RestoredLogs returns the logs of item.Restored by partition; none if they were deleted again.
func (s *Set) RestoredLogs(item *fsm.TrashItem) (logs []*fsm.Log) {
	s.cfg.Meta.View(func(m *fsm.State) {
		for p := range item.Logs {
			l, ok := m.Log(item.Restored + fragment.LogID(p))
			if !ok {
				logs = nil
				return
			}
			logs = append(logs, l)
		}
	})
	return logs
}

// setBackKept is Table.SetBack for the records. It changes nothing if it fails.
func (sh *Shard) setBackKept(limit Limit) error {
	records := &sh.table.progress().kept
	var changed []KeptRecord
	for r := range records.All() {
		var item *fsm.TrashItem
		sh.set.cfg.Meta.View(func(m *fsm.State) { item = itemOf(m, r.Item) })
		if item == nil {
			continue
		}
		lowered := slices.Clone(r.Positions)
		for i, p := range lowered {
			lsn, err := limit(p.Name, item.Logs[p.Partition].ID, p.LSN)
			if err != nil {
				return err
			}
			lowered[i].LSN = lsn
		}
		if !slices.Equal(lowered, r.Positions) {
			r.Positions = lowered
			changed = append(changed, r)
		}
	}
	for _, r := range changed {
		records.Put(r)
	}
	return nil
}
