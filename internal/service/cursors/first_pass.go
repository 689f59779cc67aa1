package cursors

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// firstPass keeps old tombstones from stopping a cursor that builds a table from a compacted log, however often its
// reader is interrupted. It is zero for a cursor whose readers may hold any earlier value.
type firstPass struct {
	// unread says that the cursor was set without earlier entries, and has not moved since. LSN 1 implies that.
	unread bool
	// neededFrom is the end of the cleaned part when the cursor was last opened unread. The reader gets that part or a
	// later one, so this is at most its api.Deletions.NeededFrom.
	neededFrom fragment.LSN
}

// place is where a call puts a cursor.
type place struct {
	next fragment.LSN // 0: it stays
	// unread is the position that next was resolved from, if that makes the cursor unread.
	unread *api.CursorStart
}

// start returns the place for a forwarded call. An LSN would not tell that the cursor is unread.
func (p place) start() api.CursorStart {
	if p.unread != nil {
		return *p.unread
	}
	return atLSN(p.next)
}

// locate is resolve for a position that a cursor is put at.
func (s *Service) locate(ctx context.Context, log fragment.LogID, at api.CursorStart) (place, error) {
	next, err := s.resolve(ctx, log, at)
	p := place{next: next}
	holdsNothing := at.From == api.FromEarliest || at.From == api.FromLast
	if _, compacted := s.cleanedTo(log); holdsNothing && next > 1 && compacted {
		p.unread = &at
	}
	return p, err
}

// cleanedTo returns the end of a log's cleaned part, and whether the log has one or is to get one.
func (s *Service) cleanedTo(log fragment.LogID) (end fragment.LSN, compacted bool) {
	s.cfg.Meta.View(func(m *fsm.State) {
		if l, ok := m.Log(log); ok {
			end = l.CleanedPart().To
			compacted = end != 0 || l.Config.Compaction.Enabled
		}
	})
	return end, compacted
}

// put moves a record to a place.
func (s *Service) put(r *record, p place) {
	r.next = p.next
	r.updated = now()
	r.pass = firstPass{unread: p.unread != nil && s.shards.HasLevel(api.LevelFirstPass)}
}

// beginRead updates a record for a new reader, and returns that reader's api.Cursor.TombstonesFrom.
func (s *Service) beginRead(r *record) fragment.LSN {
	cleanedTo, compacted := s.cleanedTo(r.log)
	if !compacted {
		return 0
	}
	if !r.pass.unread && r.next > 1 {
		return min(r.pass.neededFrom, cleanedTo) // a recovery may have undone cleanings
	}
	if s.shards.HasLevel(api.LevelFirstPass) {
		r.pass.neededFrom = cleanedTo
	}
	return api.HoldsNothing
}

// advance moves a record forward.
func (r *record) advance(next fragment.LSN) {
	r.next = next
	r.updated = now()
	r.pass.unread = false
	if next >= r.pass.neededFrom {
		r.pass.neededFrom = 0
	}
}
