package subscriptions

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
)

// The subscription of a deleted log stops, and stays for as long as the trash has the log. A restore copies it to the new log.
//
// The subscription of a prefix drops a deleted log's units, and notes the first LSN that was not done. A log without such
// a note was done to its end. A restored log has a new id, so the read returns all its entries, and the subscription
// passes over those below that LSN.

func (s *Service) deletionCount() (n uint64) {
	s.cfg.Meta.View(func(m *fsm.State) { _, n = fsm.Deletions(m) })
	return n
}

// followDeletions costs nothing unless a log was deleted since its last call.
func (c *coordinator) followDeletions() {
	var deleted []fragment.LogID
	unknown := false
	c.cfg.Meta.View(func(m *fsm.State) {
		forgotten, last := fsm.Deletions(m)
		unknown = forgotten > c.deletions
		for d := range fsm.DeletedSince(m, c.deletions) {
			deleted = append(deleted, d.ID)
		}
		c.deletions = last
	})
	if len(deleted) == 0 && !unknown {
		return
	}
	for _, s := range c.subscriptions {
		if unknown {
			s.dropDeletedLogs()
		}
		for _, log := range deleted {
			s.dropLog(log)
		}
	}
}

func (s *subscription) dropDeletedLogs() {
	logs := slices.Collect(maps.Keys(s.unitsIn))
	if s.log != 0 {
		logs = []fragment.LogID{s.log}
	}
	for _, log := range logs {
		if s.c.logOf(log) == nil {
			s.dropLog(log)
		}
	}
}

// dropLog is called for a log that is deleted.
func (s *subscription) dropLog(log fragment.LogID) {
	if log == s.log {
		s.stop(fmt.Errorf("%v: %w", s.ref(), api.ErrDeleted))
	}
	if s.log != 0 || s.unitsIn[log] == 0 {
		return
	}
	for _, u := range s.unitsOf(log) {
		if len(u.spans) > 0 {
			s.noteDeleted(log, u.head())
		}
		u.lease = lease{}
		s.setUnread(u, 0)
		s.complete(u, u.end())
		s.touchUnit(u)
		s.schedule(u)
	}
}

func (s *subscription) unitsOf(log fragment.LogID) (units []*unit) {
	if u := s.units[rowID{log: log, kind: kindLog}]; u != nil {
		return []*unit{u}
	}
	for _, u := range s.units {
		if u.id.log == log {
			units = append(units, u)
		}
	}
	return units
}

// noteDeleted notes that the entries of a deleted log from an LSN on may not be done.
func (s *subscription) noteDeleted(log fragment.LogID, from fragment.LSN) {
	if s.log != 0 {
		return
	}
	id := rowID{log: log, kind: kindDeleted}
	from = max(from, 1)
	earlier, noted := s.notes[id]
	if !noted {
		s.deletedLogs++
	}
	if !noted || from < earlier {
		s.setNote(id, from)
	}
}

// restoredFrom returns the item whose unfinished restore has made a log, or nil.
func (s *Service) restoredFrom(log fragment.LogID) (from *fsm.TrashItem) {
	s.cfg.Meta.View(func(m *fsm.State) { from = shardlog.RestoredFrom(m, log) })
	return from
}

// restoreLog gives a log its subscriptions before the restore's own call does, so that no worker creates them anew.
func (c *coordinator) restoreLog(log fragment.LogID) {
	if item := c.restoredFrom(log); item != nil {
		c.restore(item)
	}
}

// restore gives the logs of item.Restored the subscriptions of the item's logs. It can be repeated.
func (c *coordinator) restore(item *fsm.TrashItem) {
	targets := map[fragment.LogID]*fsm.Log{}
	for p, old := range item.Logs {
		if l := c.logOf(item.Restored + fragment.LogID(p)); l != nil {
			targets[old.ID] = l
		}
	}
	for _, s := range slices.Collect(maps.Values(c.subscriptions)) {
		if s.log == 0 {
			for p, old := range item.Logs {
				s.noteRestored(item, p, targets[old.ID])
			}
		} else if l := targets[s.log]; l != nil {
			s.copyTo(l)
		}
	}
}

// copyTo gives a restored log the subscription, with what is done by now.
func (s *subscription) copyTo(l *fsm.Log) {
	end := l.Fork.Start()
	h := s.header
	h.id = newID()
	h.log = l.ID
	h.source = l.Name
	h.next = min(h.next, end)
	h.letters = letterBatch{}
	if s.c.subscriptions[h.key()] != nil {
		return
	}
	rows := map[rowID]*row{}
	for _, u := range s.units {
		r := u.clipped(end)
		r.id.log = l.ID
		r.failure.retryAt = 0
		if r.failure.gapTo != 0 { // the restored log may have those entries
			r.failure = failure{}
		}
		rows[r.id] = &r
	}
	s.c.add(&stored{h, rows}).replaceStored()
}

// noteRestored notes a restored log whose source the subscription has followed up to its deletion. l may be nil.
func (s *subscription) noteRestored(item *fsm.TrashItem, partition int, l *fsm.Log) {
	followed := item.Reason == fsm.TrashDeleted && item.ID > s.since && s.covers(item.Logs[partition].Name)
	if followed && l != nil && s.covers(l.Name) && l.Fork.Start() > 1 {
		s.setNote(rowID{log: l.ID, kind: kindRestored}, l.Fork.Start())
	}
}

// followRestore is called when the read returns entries of a fork. It has passed the deletion of the fork's source by then.
func (s *subscription) followRestore(l *fsm.Log) {
	if item := s.c.restoredFrom(l.ID); item != nil {
		s.noteRestored(item, int(l.ID-item.Restored), l)
	}
	id := rowID{log: l.ID, kind: kindRestored}
	done, restored := s.notes[id]
	if !restored {
		return
	}
	s.setNote(id, 0)
	if from, ok := s.notes[rowID{log: originOf(l), kind: kindDeleted}]; ok {
		done = min(done, from)
	}
	read := rowID{log: l.ID, kind: kindRead}
	s.setNote(read, max(done, s.notes[read]))
}

// originOf returns the log that a restored log was made from.
func originOf(l *fsm.Log) fragment.LogID { return l.Fork.Ancestors[0].Log }

// prune removes what no restore can need any more.
func (s *subscription) prune() {
	if s.log != 0 {
		if s.stopped != nil && !s.c.isInTrash(s.log) {
			s.remove(s.stopped)
			s.c.store()
		}
		return
	}
	awaited := map[fragment.LogID]bool{}
	for id := range s.notes {
		switch l := s.c.logOf(id.log); {
		case id.kind != kindDeleted && l == nil:
			s.setNote(id, 0)
		case id.kind == kindRestored:
			awaited[originOf(l)] = true
		}
	}
	for id := range s.notes {
		if id.kind == kindDeleted && !awaited[id.log] && !s.c.isInTrash(id.log) {
			s.setNote(id, 0)
		}
	}
}

func (s *Service) isInTrash(log fragment.LogID) (found bool) {
	s.cfg.Meta.View(func(m *fsm.State) {
		for item, p := range m.TrashSharing(log) {
			found = found || item.Logs[p].ID == log
		}
	})
	return found
}

// Log returns the id of a shard's log; 0 if this node knows none.
func (s *Service) Log(shard int) fragment.LogID { return s.shards.Log(shard) }

// Restore gives the subscriptions of a shard to the logs of item.Restored.
// This node must write the shard's log, and know the item.
func (s *Service) Restore(ctx context.Context, shard int, item *fsm.TrashItem) error {
	c, err := s.coordinator(ctx, shard, s.Log(shard))
	if err != nil {
		return err
	}
	if err := c.lock(); err != nil {
		return err
	}
	c.restore(item)
	r := c.store()
	c.mu.Unlock()
	return c.await(ctx, r)
}
