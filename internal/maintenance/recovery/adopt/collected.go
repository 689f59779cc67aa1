package adopt

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// These steps do nothing unless collection has deleted objects that the base needs: see package collected.
// The trims, deletions and cleanings that freed those objects are then inferred from what is left.

func (a *adoption) outdated() bool { return a.in.Found.Collected != nil }

// joinStays makes each new stay begin where the one before it ends, because its first entries, or whole stays
// between the two, may be collected. A chain's own indexes prove where a stay ends.
func (a *adoption) joinStays() error {
	if !a.outdated() {
		return nil
	}
	for id, stays := range a.stays {
		var last fsm.Extent
		var end fragment.LSN // of the stay before; 0 if it is unknown
		if l, known := a.state.Log(id); known {
			var attached bool
			last, attached = l.Last()
			end = last.End
			if !attached {
				end = l.Origin()
			}
		}
		for i, s := range stays {
			if s.Attachment > last.Attachment && end != 0 {
				stays[i].First = min(s.First, end)
			}
			endedInBase := s.Attachment < last.Attachment || s.Attachment == last.Attachment && last.End != 0
			if endedInBase {
				continue
			}
			end = s.End
			if s.Missing {
				end = 0
			}
		}
	}
	return nil
}

// keptRange is LSNs of a log that collection has left.
type keptRange struct {
	fsm.Range
	storedBy fragment.LogID // the log itself, or a source of this fork
}

// remains is what collection has left of a log.
type remains struct {
	log *fsm.Log
	// ranges are in order. The last has no end, unless the chain of the log's last extent is retired.
	ranges   []keptRange
	end      fragment.LSN // 0 if it is unknown
	baseGone bool
	first    fragment.LSN // the trim point that it gets, unless it has a base
	keyErr   error        // why findBases could not tell whether it is a base
}

func (a *adoption) remainsOf(l *fsm.Log) *remains {
	r := &remains{log: l}
	for _, x := range chainmeta.StoredExtents(l) {
		within := fsm.Range{From: max(x.First, l.First), To: cmp.Or(x.End, fsm.NoEnd)}
		kept, certain := a.in.Found.Collected.Kept(x)
		if s, found := a.byAttachment[x.Attachment]; found && certain { // the extent may span stays that are collected
			within.From = max(within.From, s.First)
			if x.End != 0 && !s.Missing {
				within.To = min(within.To, s.End)
			}
		}
		for _, k := range kept {
			if k = (fsm.Range{From: max(k.From, within.From), To: min(k.To, within.To)}); k.From < k.To {
				r.ranges = append(r.ranges, keptRange{k, x.Log})
			}
		}
	}
	last, attached := l.Last()
	if !attached || last.End != 0 && !a.in.Found.Collected.IsRetired(last.Epoch) {
		r.ranges = append(r.ranges, keptRange{Range: fsm.Range{From: max(l.OwnFirst(), last.End), To: fsm.NoEnd}, storedBy: l.ID})
	}
	return r
}

// gaps returns the LSNs that are gone, from the log's trim point up to its last range.
func (r *remains) gaps() (gaps []fsm.Range) {
	next := r.log.First
	for _, k := range r.ranges {
		if k.From > next {
			gaps = append(gaps, fsm.Range{From: next, To: k.From})
		}
		next = k.To
	}
	return gaps
}

// afterGaps returns the LSN after the last gap, or the trim point if there is none.
func (r *remains) afterGaps() fragment.LSN {
	if gaps := r.gaps(); len(gaps) > 0 {
		return gaps[len(gaps)-1].To
	}
	return r.log.First
}

// followCollection trims and deletes what collection has removed, and finds the bases of later cleanings.
// All chains must be sealed.
func (a *adoption) followCollection(ctx context.Context) error {
	if !a.outdated() {
		return a.serveLeftBases(ctx)
	}
	a.report.MetadataOutdated = true
	if err := a.purgeCollectedItems(); err != nil {
		return err
	}
	logs := a.sealedLogs()
	defer logs.close()
	all, err := a.findRemains(ctx, logs)
	if err != nil {
		return err
	}
	bases, err := a.findBases(ctx, logs, all)
	if err != nil {
		return err
	}
	matched, err := a.matchBases(ctx, logs, all, bases)
	if err != nil {
		return err
	}
	a.chooseTrimPoints(all, matched)
	incomplete := make(map[fragment.LogID]bool)
	for _, r := range all {
		trimmed, err := a.trimCollected(r, matched[r.log.ID])
		if err != nil {
			return fmt.Errorf("log %s: follow its trims: %w", r.log.Name, err)
		}
		incomplete[r.log.ID] = trimmed || r.baseGone
	}
	if err := a.keepDataLogs(all, bases, matched, incomplete); err != nil {
		return err
	}
	a.reportMissingKeys(all)
	a.updateReport()
	return nil
}

// findRemains returns what collection has left of each log. It deletes the logs that have nothing left, and the
// bases and snapshots that are incomplete.
func (a *adoption) findRemains(ctx context.Context, logs *sealedLogs) (all []*remains, err error) {
	for _, l := range slices.Collect(a.state.Logs("")) {
		r := a.remainsOf(l.Unpacked())
		isData := fsm.IsBase(l.Name) || isSnapshotData(l.Name) // these are deleted, but never trimmed
		if len(r.ranges) == 0 || isData && r.afterGaps() > 1 {
			if err := a.dropCollected(l); err != nil {
				return nil, err
			}
			continue
		}
		if r.end, err = logs.End(ctx, l); err != nil {
			return nil, err
		}
		all = append(all, r)
	}
	return all, nil
}

// updateReport corrects what the adoption has reported of the logs that were trimmed, deleted or renamed since.
func (a *adoption) updateReport() {
	var logs []RecoveredLog
	void := make(map[string]bool)
	for _, x := range a.report.Logs {
		if l, ok := a.state.Log(x.ID); ok && l.Name == x.Name {
			x.First = l.Start()
			logs = append(logs, x)
		} else {
			void[nameLost(x.ID)] = true
		}
	}
	a.report.Logs = append(a.report.Logs[:0], logs...)
	a.report.Conflicts = slices.DeleteFunc(a.report.Conflicts, func(text string) bool { return void[text] })
}

// purgeCollectedItems purges the items of the trash that have lost entries. Compaction would have kept those.
func (a *adoption) purgeCollectedItems() error {
	var purged []fragment.LogID
	for item := range a.state.Trash() {
		if slices.ContainsFunc(item.Logs, func(l fsm.TrashedLog) bool { return a.lacksEntries(l.Log) }) {
			purged = append(purged, item.ID)
			for _, l := range item.Logs {
				a.report.drop(foundLog{Log: *l.Log}, "is purged from the trash, because entries of its item are collected or lost")
			}
		}
	}
	if len(purged) == 0 {
		return nil
	}
	return a.apply(fsm.NewPurgeTrash(purged))
}

// lacksEntries reports whether any entry of a log is gone, or any of its base.
func (a *adoption) lacksEntries(l *fsm.Log) bool {
	if r := a.remainsOf(l); len(r.ranges) == 0 || len(r.gaps()) > 0 {
		return true
	}
	base, ok := a.state.Log(l.Base.ID())
	return ok && a.lacksEntries(base.Unpacked())
}

// dropCollected deletes a log of which nothing is left.
func (a *adoption) dropCollected(l *fsm.Log) error {
	if err := a.remove(l); err != nil {
		return fmt.Errorf("delete log %s, which was collected: %w", l.Name, err)
	}
	a.report.drop(foundLog{Log: *l}, "has no entry left: it was deleted and collected, or its objects are lost")
	return nil
}

// trimCollected moves a log's trim point over what is gone, and reports whether there is any such entry.
// base is that of a later cleaning, or nil.
func (a *adoption) trimCollected(r *remains, base *fragment.Base) (bool, error) {
	current, ok := a.state.Log(r.log.ID)
	if !ok { // a snapshot that has gone with a trim
		return false, nil
	}
	l := current.Unpacked()
	next := *l
	next.First = r.first
	cleaned := l.Base != nil || l.Config.Compaction.Enabled
	newAndNameless := hasSubstituteName(l) && l.ID > a.in.Base.HighestLog()
	noEntryLeft := r.end != 0 && r.first >= r.end
	switch {
	case base != nil:
		next.Base = base.Trimmed(l.Start())
		next.First = base.To
		next.Config.Key = base.Key
	case l.Base != nil && !r.baseGone:
		next.First = l.First // a trim would hide the base
	case cleaned && next.First > l.First:
		// Readers must not take the later entries for all keys. No log has this id, so they report a loss.
		next.Base = &fragment.Base{Log: a.state.HighestLog(), Directory: 2, Tail: 3, From: l.Start(), Start: l.Start(), To: next.First}
	case newAndNameless && noEntryLeft:
		return false, a.dropCollected(l)
	}
	for _, gap := range r.gaps() {
		if gap.To > next.First {
			a.gaps = append(a.gaps, LostRange{Name: l.Name, ID: l.ID, From: max(gap.From, next.First), To: gap.To})
		}
	}
	if next.Start() > l.Start() {
		a.report.Collected = append(a.report.Collected, LostRange{Name: l.Name, ID: l.ID, From: l.Start(), To: next.Start()})
	}
	return r.afterGaps() > l.First, a.applyTrim(l, next)
}

// applyTrim gives a log the trim point and the base of next, and drops what lies before them.
func (a *adoption) applyTrim(l *fsm.Log, next fsm.Log) error {
	if err := a.releaseBefore(l, next.Start()); err != nil {
		return err
	}
	if len(next.Extents) > 0 {
		next.Extents = keptExtents(next.Extents, next.OwnFirst())
	}
	firstIsTrimmed := len(next.Extents) == 2 && next.Extents[0].End <= next.First
	onRetired := firstIsTrimmed && a.in.Found.Collected.IsRetired(next.Extents[0].Epoch)
	if onRetired { // it was not among the log's last two
		next.Extents = next.Extents[1:]
	}
	// NewAdoptExtents keeps all other fields, but it neither sets a base nor drops one of the last two extents.
	onlyTrims := next.Base == nil || next.Base == l.Base
	if onlyTrims && !onRetired {
		if next.First == l.First {
			return nil
		}
		if refused := a.apply(fsm.NewAdoptExtents(fsm.Log{ID: l.ID, First: next.First}, 0, false)); refused == nil {
			return nil
		}
	}
	l, _ = a.state.Log(l.ID)
	next.Holds = l.Holds
	next.Snapshots = l.Snapshots
	return a.replace(l, next)
}

// releaseBefore deletes the snapshots of a log that need entries before start or have lost their data, and moves its
// holds up to start.
func (a *adoption) releaseBefore(l *fsm.Log, start fragment.LSN) error {
	for _, x := range l.Snapshots {
		current, _ := a.state.Log(l.ID)
		_, hasData := a.state.Log(x.Data)
		usable := hasData && x.KeepFrom >= start
		if usable || !slices.Contains(current.Snapshots, x) {
			continue
		}
		if err := a.apply(fsm.NewDeleteSnapshot(l.ID, x.Data)); err != nil {
			return err
		}
	}
	for _, h := range l.Holds {
		if h.From >= start {
			continue
		}
		if err := a.apply(fsm.NewSetHold(l.ID, h.Name, start)); err != nil {
			return err
		}
	}
	return nil
}

// retireCollected retires the chains that collection has emptied, unless a log has lost entries there.
func (a *adoption) retireCollected() error {
	if !a.outdated() {
		return nil
	}
	return a.apply(fsm.NewRetireChains(a.in.Found.Collected.Retired()))
}

// reportGaps adds the gaps after intact entries to the losses, unless the search for those has found them.
func (a *adoption) reportGaps() error {
	found := make(map[fragment.LogID][]LostRange)
	for _, x := range a.report.Lost {
		found[x.ID] = append(found[x.ID], x)
	}
	for _, gap := range a.gaps {
		overlaps := func(x LostRange) bool { return x.From < gap.To && gap.From < cmp.Or(x.To, fsm.NoEnd) }
		if !slices.ContainsFunc(found[gap.ID], overlaps) {
			a.report.Lost = append(a.report.Lost, gap)
		}
	}
	return nil
}
