package subscriptions

import (
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/api"
)

// ingest adds a page to the units, and moves the position past it.
func (s *subscription) ingest(p *page) {
	s.readErr = nil
	if p.MayHaveMissed {
		s.since = s.c.highestLog()
		s.warn("the subscription was so far behind that it cannot tell whether entries were deleted or trimmed before it read them")
	}
	if len(p.MissedDeletions) > 0 {
		s.warn(fmt.Sprintf("compaction by key has removed tombstones of log %q before the subscription read them", p.MissedDeletions[0]))
	}
	for i, d := range p.DeletedLogs {
		s.noteDeleted(d.Log, p.DeletedFrom[i])
	}
	for _, run := range p.Runs {
		s.addRun(run, p)
	}
	for _, g := range p.gaps {
		s.addGap(g)
	}
	if s.stopped != nil { // its log is deleted, and a restore must find the position before these entries
		return
	}
	s.move(p)
	s.closed = p.closed
	if p.CaughtUp {
		s.reader.caughtUp = true
		s.checked = s.reader.number
		s.passUnread()
	}
}

func (s *subscription) move(p *page) {
	if p.next == s.next && p.Position == s.position {
		return
	}
	s.next = p.next
	s.position = p.Position
	s.incarnation = s.c.cfg.Logs.Incarnation()
	s.touch()
	// Without an entry, no answer stores the position. But if it stayed before the marker of a transaction, a trim of
	// that would look like one of entries.
	mayPassMarker := len(p.Runs) == 0 && (s.log != 0 || s.hadEntries && s.c.usesTransactions())
	s.hadEntries = len(p.Runs) > 0
	if mayPassMarker || now() > s.storedAt+micros(positionStoredEvery) {
		s.c.storeSoon()
	}
}

// passUnread is called when the read has had all that earlier coordinators delivered.
func (s *subscription) passUnread() {
	if s.unread == 0 {
		return
	}
	for _, u := range s.units {
		if u.unreadTo != 0 {
			s.passUnit(u)
		}
	}
}

func (s *subscription) passUnit(u *unit) {
	s.setUnread(u, 0)
	s.touchUnit(u)
	s.schedule(u)
}

// addRun adds the entries, and those gaps of the page that come before any of them.
func (s *subscription) addRun(run api.PrefixRun, p *page) {
	first, last := run.Entries[0].LSN, run.Entries[len(run.Entries)-1].LSN
	l := s.c.logOf(run.Log)
	if l == nil {
		s.dropLog(run.Log)
		s.noteDeleted(run.Log, first)
		return
	}
	had := s.readBefore(l)
	for i := range run.Entries {
		e := &run.Entries[i]
		if len(p.gaps) > 0 {
			p.gaps = slices.DeleteFunc(p.gaps, func(g gap) bool {
				precedes := g.log == run.Log && g.to <= e.LSN
				if precedes {
					s.addGap(g)
				}
				return precedes
			})
		}
		if e.LSN >= had {
			s.addEntry(run.Log, e)
		}
	}
	if s.log == 0 {
		s.journal = s.journal || l.Config.Journal
		s.noteRead(l, had, last+1)
	}
}

// readBefore returns the LSN below which the entries of a log under a prefix must be passed over.
func (s *subscription) readBefore(l *fsm.Log) fragment.LSN {
	if s.log != 0 {
		return 0
	}
	if l.Fork != nil {
		s.followRestore(l)
	}
	return s.notes[rowID{log: l.ID, kind: kindRead}]
}

// noteRead remembers how far the read is in a log where its position may not tell. Compaction by key merges entries
// from both sides of a position, and a read from there returns them all.
func (s *subscription) noteRead(l *fsm.Log, had, next fragment.LSN) {
	id := rowID{log: l.ID, kind: kindRead}
	compacted := l.Config.Compaction.Enabled || l.Base != nil
	switch {
	case next < had:
	case compacted && (had != 0 || len(s.notes) < notesMax):
		s.setNote(id, next)
	case had != 0:
		s.setNote(id, 0)
	}
}

// notesMax bounds the compacted logs of a prefix whose entries never come twice.
const notesMax = 1_000_000

func (s *subscription) addEntry(log fragment.LogID, e *api.Match) {
	id := unitOf(s.config.Order, log, e)
	u := s.units[id]
	if u == nil {
		u = s.newUnit(id)
	}
	if e.LSN >= u.end() {
		cacheable := u.isWhollyCached() && (u.failure == failure{} || len(u.spans) == 0)
		hasRoom := s.hasRoom() || u.cachedBytes < unitBytesMin && len(s.waiters) > 0
		if cacheable && hasRoom {
			s.keep(u, e)
		}
		s.extend(u, span{e.LSN, e.LSN + 1, e.Time})
		u.noteKey(e)
	}
	if u.unreadTo != 0 && e.LSN+1 >= u.unreadTo {
		s.passUnit(u)
	}
}

// extend adds LSNs after a unit's end.
func (s *subscription) extend(u *unit, more span) {
	s.touchUnit(u)
	if len(u.spans) > 0 && u.id.kind.isRange() {
		u.spans[0].to = more.to
		return
	}
	if u.spans == nil {
		u.spans = u.firstSpan[:0]
	}
	u.spans = append(u.spans, more)
	s.addPending(1)
	if len(u.spans) == 1 {
		s.schedule(u)
	}
}

// addGap makes trimmed or lost entries pending, so that only an operator can pass them.
func (s *subscription) addGap(g gap) {
	l := s.c.logOf(g.log)
	if l == nil {
		s.dropLog(g.log)
		s.noteDeleted(g.log, g.from)
		return
	}
	g.from = max(g.from, s.readBefore(l))
	id := rowID{log: g.log, kind: kindGap, n: uint64(g.from)}
	if s.config.Order == api.OrderByLog {
		id = rowID{log: g.log, kind: kindLog}
	}
	u := s.units[id]
	if u != nil {
		g.from = max(g.from, u.end())
	}
	if g.from >= g.to {
		return
	}
	if u == nil {
		u = s.newUnit(id)
	}
	s.extend(u, span{g.from, g.to, now()})
	if u.head() == g.from {
		s.stall(u, g.text, g.to)
	}
	s.c.storeSoon()
}
