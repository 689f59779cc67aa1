package offline

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// An index names an object until its chain is compacted, even if all its entries are trimmed or deleted. For example,
// a recovery that undoes a cleaning deletes the damaged base. Nothing reads such an object, so its loss is only a note.
// Backups go by the same rule.

// isUnneeded reports whether no log, fork or item of the trash needs an entry of a row. A lost row proves nothing of
// what its object held.
func (m *metadata) isUnneeded(log fragment.LogID, a fragment.Attachment, row fragment.Row) bool {
	return !row.Lost && m.needed(log, a).Count(row.First, row.End()) == 0
}

// allUnneeded reports whether the rows of a compacted cut are all unneeded.
func (m *metadata) allUnneeded(rows []positionRow) bool {
	for _, r := range rows {
		if !m.isUnneeded(r.log, r.attachment, r.Row) {
			return false
		}
	}
	return true
}

// findUnneeded records which damaged fragments have only unneeded rows in an index. The metadata must have the
// index's range, because a sealer reads all later fragments.
func (cc *chainCheck) findUnneeded(x *fragment.Index) {
	meta := cc.c.meta
	if meta == nil || len(cc.g.all) == 0 {
		return
	}
	end := meta.Seal.At
	if n := len(meta.Cuts); n > 0 {
		end = max(end, meta.Cuts[n-1].To)
	}
	for _, l := range x.Logs {
		for _, row := range l.Rows {
			unneeded, seen := cc.unneeded[row.N]
			isCandidate := row.N < end && (unneeded || !seen)
			if isCandidate && cc.g.damaged(row.N) {
				cc.unneeded[row.N] = cc.meta.isUnneeded(l.Log, l.Attachment, row)
			}
		}
	}
}

// onlyUnneeded reports whether findUnneeded has found all fragments of a loss.
func (cc *chainCheck) onlyUnneeded(l *loss) bool {
	for i := range l.count {
		if !cc.unneeded[l.n+i] {
			return false
		}
	}
	return true
}

// objectLoss reports a loss to which no lost range was attributed.
func (cc *chainCheck) objectLoss(l *loss, unneeded bool) {
	p := l.problem()
	accepted := false
	cc.meta.inState(func(s *fsm.State) { accepted = p.Accepted(s) })
	forAcceptance := cc.opts.Chain != 0 // which also ends what the scrub reports of these objects
	if !unneeded || !p.Kind.unreadable() || accepted || forAcceptance {
		cc.problem(p)
		return
	}
	p.Detail = string(p.Kind) + ": " + reason(l.err) + "; its entries are all trimmed, deleted or replaced, so " + noEntryLost
	p.Kind = NoteUnneeded
	p.Chain = cc.c.epoch
	cc.r.note(p)
}
