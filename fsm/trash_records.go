package fsm

import (
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/fsmpb"
)

// putTrash is Frozen.records for the trash.
func (f *Frozen) putTrash(reused *logRecords, put func(*fsmpb.Record) bool) bool {
	for t := range f.s.Trash() {
		item := &fsmpb.TrashItem{Id: uint64(t.ID), Reason: uint32(t.Reason), TimeMicros: int64(t.Time), Owner: t.Owner, Restored: uint64(t.Restored)}
		item.RestoredGroups = t.RestoredGroups.proto()
		if !put(&fsmpb.Record{Record: &fsmpb.Record_TrashItem{TrashItem: item}}) || !t.putCommits(put) {
			return false
		}
		for _, l := range t.Logs {
			if !f.putLog(l.Log, l.Tail, reused, put) {
				return false
			}
		}
	}
	return true
}

func (l *loader) beginTrashItem(p *fsmpb.TrashItem) error {
	if err := l.enter(stageTrash); err != nil {
		return err
	}
	item := &TrashItem{
		ID: fragment.LogID(p.GetId()), Reason: TrashReason(p.GetReason()), Time: fragment.Micros(p.GetTimeMicros()),
		Owner: p.GetOwner(), Restored: fragment.LogID(p.GetRestored()), RestoredGroups: groupPatternsOf(p.GetRestoredGroups()),
	}
	if last, ok := l.s.trash.Max(); ok && last.ID >= item.ID {
		return errOrder
	}
	l.item = item
	return nil
}

// beginTrashedLog adds a log to the item that is being read. The records that follow complete it in place.
func (l *loader) beginTrashedLog(log *Log, tail fragment.LSN) {
	l.flush()
	l.log = log
	l.item.Logs = append(l.item.Logs, TrashedLog{Log: log, Tail: tail})
}

func (l *loader) flushTrashItem() error {
	item := l.item
	if item == nil {
		return nil
	}
	if len(item.Logs) == 0 {
		return fmt.Errorf("item %d of the trash has no log", item.ID)
	}
	for _, kept := range item.Logs {
		kept.pack()
	}
	l.s.putTrashItem(item)
	l.item = nil
	return nil
}

// checkTrash is the part of Check for the trash.
func (s *State) checkTrash(chainOf func(fragment.Epoch) *Chain) error {
	if s.trashWindow < 0 {
		return errors.New("the window of the trash is negative")
	}
	var taken fragment.LogID // the last id of the item before
	for t := range s.Trash() {
		last := t.ID + max(t.ids(), 1) - 1
		switch {
		case t.ID <= taken || last < t.ID || last > s.highestLog || t.Restored > s.highestLog:
			return fmt.Errorf("trash item %d: its ids overlap those of another, or are not given out", t.ID)
		case t.Reason < TrashDeleted || t.Reason > TrashCompaction:
			return fmt.Errorf("trash item %d: its reason is %d", t.ID, t.Reason)
		case len(t.Logs) > 1 && !t.Whole():
			return fmt.Errorf("trash item %d: it has %d of %d partitions", t.ID, len(t.Logs), t.Logs[0].Partitions())
		}
		if err := t.RestoredGroups.check(); err != nil {
			return fmt.Errorf("trash item %d: %w", t.ID, err)
		}
		taken = last
		for _, l := range t.Logs {
			if err := s.checkFacts(l.Unpacked(), chainOf); err != nil {
				return fmt.Errorf("trash item %d: log %d: %w", t.ID, l.ID, err)
			}
			if l.Tail != 0 && l.Tail < l.OwnFirst() {
				return fmt.Errorf("trash item %d: log %d ends at %d, before it begins", t.ID, l.ID, l.Tail)
			}
		}
	}
	return nil
}
