package offline

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/maintenance/backup"
)

// An index names an object until its chain is compacted, even if all its entries are trimmed or deleted. For example,
// a recovery that undoes a cleaning deletes the damaged base. Nothing reads such an object, so its loss is only a note.
// In a backup copy, that must hold for every kept run. Backups go by the same rule.

// logRow is a row of an index, with its log.
type logRow struct {
	log        fragment.LogID
	attachment fragment.Attachment
	fragment.Row
}

// indexedObject is a fragment or a pack, with the rows that an index has for it.
type indexedObject struct {
	key  string
	rows []logRow
}

func compactedObject(key string, rows []positionRow) indexedObject {
	o := indexedObject{key: key}
	for _, r := range rows {
		o.rows = append(o.rows, logRow{r.log, r.attachment, r.Row})
	}
	return o
}

// allUnneeded reports whether there are objects, and no log, fork or item of the trash needs an entry of them.
// A lost row proves nothing of what its object held.
func (m *metadata) allUnneeded(objects []indexedObject) bool {
	for _, o := range objects {
		for _, r := range o.rows {
			if r.Lost || m.needed(r.log, r.attachment).Count(r.First, r.End()) > 0 {
				return false
			}
		}
	}
	return len(objects) > 0
}

// noteDamagedRows records the rows that an index has for damaged fragments. The metadata must have the
// index's range, because a sealer reads all later fragments.
func (cc *chainCheck) noteDamagedRows(x *fragment.Index) {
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
			if row.N < end && cc.g.damaged(row.N) {
				cc.damagedRows[row.N] = append(cc.damagedRows[row.N], logRow{l.Log, l.Attachment, row})
			}
		}
	}
}

// fragmentsOf returns the fragments of a loss; nil unless noteDamagedRows has found rows for each.
func (cc *chainCheck) fragmentsOf(l *loss) (all []indexedObject) {
	for n := l.n; n < l.n+l.count; n++ {
		rows := cc.damagedRows[n]
		if rows == nil {
			return nil
		}
		all = append(all, indexedObject{fragment.ChainKey(cc.c.epoch, n), rows})
	}
	return all
}

// runThatNeeds returns a kept run that needs one of some objects, if the bucket is a backup copy.
func (cc *chainCheck) runThatNeeds(ctx context.Context, objects []indexedObject) (_ backup.RunInfo, found bool, _ error) {
	if cc.copyView == nil {
		return backup.RunInfo{}, false, nil
	}
	for _, o := range objects {
		var entries []backup.LostEntries
		for _, r := range o.rows {
			entries = append(entries, backup.EntriesOf(cc.c.epoch, r.log, r.attachment, r.Row))
		}
		if run, found, err := cc.keptNeeds.Find(ctx, cc.copyView, o.key, entries); found || err != nil {
			return run, found, err
		}
	}
	return backup.RunInfo{}, false, nil
}

// objectLoss reports a loss to which no lost range was attributed. objects are nil if their contents are unknown.
func (cc *chainCheck) objectLoss(ctx context.Context, l *loss, objects []indexedObject) error {
	p := l.problem()
	accepted := false
	cc.meta.inState(func(s *fsm.State) { accepted = p.Accepted(s) })
	forAcceptance := cc.opts.Chain != 0 // which also ends what the scrub reports of these objects
	if !cc.meta.allUnneeded(objects) || !p.Kind.unreadable() || accepted || forAcceptance {
		cc.problem(p)
		return nil
	}
	switch run, needed, err := cc.runThatNeeds(ctx, objects); {
	case err != nil:
		return err
	case needed:
		p.Detail = fmt.Sprintf("%s; the last run does not need it, but %s does", reason(l.err), run)
		cc.problem(p)
		return nil
	}
	p.Detail = string(p.Kind) + ": " + reason(l.err) + "; its entries are all trimmed, deleted or replaced, so " + noEntryLost
	p.Kind = NoteUnneeded
	p.Chain = cc.c.epoch
	cc.r.note(p)
	return nil
}
