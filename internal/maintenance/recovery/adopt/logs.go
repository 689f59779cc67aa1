package adopt

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/offline"
)

// adoptLogs adopts the logs that the metadata lacks, adds new extents to the others, and fences all
// exclusive writers. It handles the newest log first: if two logs have the same name, the
// older one was deleted.
func (a *adoption) adoptLogs() error {
	for _, l := range slices.Collect(a.state.Logs("")) {
		if err := a.dropUncommitted(l.Unpacked()); err != nil {
			return fmt.Errorf("log %d: %w", l.ID, err)
		}
	}
	ids := slices.Sorted(maps.Keys(a.stays))
	for _, id := range slices.Backward(ids) {
		if err := a.reconcileLog(id, a.stays[id]); err != nil {
			return fmt.Errorf("log %d: %w", id, err)
		}
	}
	for _, l := range slices.Collect(a.state.Logs("")) {
		if l.Generation == 0 || len(a.stays[l.ID]) > 0 {
			continue
		}
		if err := a.apply(fsm.NewAdoptExtents(fsm.Log{ID: l.ID, Generation: fencedGeneration(l.Generation)}, 0, false)); err != nil {
			return fmt.Errorf("log %d: fence its exclusive writers: %w", l.ID, err)
		}
		a.report.Fenced++
	}
	return nil
}

// fencedGeneration returns a log's generation after the recovery. It stays 0 for a log that
// never had an exclusive writer.
func fencedGeneration(g fragment.Generation) fragment.Generation {
	if g == 0 {
		return 0
	}
	return g + generationsSkipped
}

// reconcileLog reconciles one log with its stays in the bucket.
func (a *adoption) reconcileLog(id fragment.LogID, stays []offline.FoundStay) error {
	known, ok := a.state.Log(id)
	found := describeLog(id, stays)
	if a.snapshotted[id] {
		found.First = snapshottedFirst(known, stays)
	}
	if !ok && id > a.in.Base.HighestLog() {
		return a.adoptLog(found, stays)
	}
	if !ok {
		if _, was := a.in.Base.Log(id); !was { // otherwise adoptLog reported it when a newer log took its name
			a.report.drop(found, "was deleted before the metadata were saved")
		}
		return nil
	}
	// If the bucket shows a trim beyond a hold, the hold was moved or released after the
	// base was saved. The metadata does not say which, so the hold stays and keeps its
	// entries.
	if h, held := known.LowestHold(); held {
		found.First = min(found.First, h.From)
	}
	otherName := found.Name != "" && found.Name != known.Name
	otherKey := !found.Config.Key.IsZero() && found.Config.Key != known.Config.Key
	if otherName || otherKey || contradicted(known, stays) {
		return a.mergeLog(known, found, stays)
	}
	return a.extendLog(known, found, stays)
}

// extendLog gives a log of the metadata the extents of its later stays.
func (a *adoption) extendLog(known *fsm.Log, found foundLog, stays []offline.FoundStay) error {
	last, _ := known.Last()
	since := staysAfter(last, stays)
	next := fsm.Log{
		ID:         known.ID,
		First:      found.First,
		Generation: fencedGeneration(max(found.Generation, known.Generation)),
		Term64:     found.Term64,
		Extents:    extentsOf(since, cmp.Or(last, fsm.Extent{First: known.Origin()})),
	}
	if err := a.apply(fsm.NewAdoptExtents(next, last.Attachment, a.wasEmpty(last, since))); err != nil {
		return a.mergeLog(known, found, stays)
	}
	if len(since) == 0 {
		a.reportLog(found, logKnown)
		return nil
	}
	// A log must not be cleaned if that was turned off since. completeTopics does this for partitions.
	hasNewerSettings := since[len(since)-1].Attached != nil && known.Partitions() == 1
	if hasNewerSettings && found.Config.Compaction != known.Config.Compaction {
		config := known.Config
		config.Compaction = found.Config.Compaction
		if err := a.apply(fsm.NewConfigureLog(known.ID, known.ConfigVersion, config)); err != nil {
			return err
		}
	}
	a.reportLog(found, logMoved)
	return nil
}

// staysAfter returns the stays that are newer than an extent, which may be zero.
func staysAfter(last fsm.Extent, stays []offline.FoundStay) []offline.FoundStay {
	return slices.DeleteFunc(slices.Clone(stays), func(s offline.FoundStay) bool { return s.Attachment <= last.Attachment })
}

// wasEmpty reports whether the last extent in the metadata never got an entry: the bucket has
// no stay for it, and the next stay starts at the same LSN.
func (a *adoption) wasEmpty(last fsm.Extent, since []offline.FoundStay) bool {
	_, hasStay := a.byAttachment[last.Attachment]
	isOpen := last.Attachment != 0 && last.End == 0
	return isOpen && !hasStay && len(since) > 0 && since[0].First == last.First
}

// dropUncommitted removes a log's first extent whose attachment the bucket assigns to another
// log or chain, and all later extents. Such extents come from entries of the Raft log that
// were never committed. l must be unpacked.
func (a *adoption) dropUncommitted(l *fsm.Log) error {
	i := slices.IndexFunc(l.Extents, func(x fsm.Extent) bool {
		s, ok := a.byAttachment[x.Attachment]
		return ok && (s.Log != l.ID || s.Epoch != x.Epoch)
	})
	if i < 0 {
		return nil
	}
	next := *l
	next.Extents = l.Extents[:i]
	if i == 0 { // as for a log that was never attached
		next.First = min(l.First, l.Origin())
		next.Generation = 0
		next.Term64 = 0
		if next.First < l.First {
			next.Base = nil
		}
	}
	if err := a.replace(l, next); err != nil {
		return err
	}
	a.report.conflict("log %s (%d): attachment %d does not belong to it according to the bucket, and is removed", l.Name, l.ID, l.Extents[i].Attachment)
	return nil
}

// remove releases a log's holds and deletes it.
func (a *adoption) remove(l *fsm.Log) error {
	for _, h := range l.Holds {
		if err := a.apply(fsm.NewReleaseHold(l.ID, h.Name)); err != nil {
			return err
		}
	}
	return a.apply(fsm.NewDeletePartition(l.ID))
}

// put adopts a log with its holds and its mirror's state.
func (a *adoption) put(l fsm.Log) error {
	if err := a.apply(fsm.NewAdoptLog(l)); err != nil {
		return err
	}
	for _, h := range l.Holds {
		if err := a.apply(fsm.NewSetHold(l.ID, h.Name, h.From)); err != nil {
			return err
		}
	}
	if l.Mirror == nil || !l.Import.Active() {
		return nil
	}
	return a.apply(fsm.NewSetMirrorState(l.ID, 1, *l.Mirror))
}

// replace gives a log another record.
func (a *adoption) replace(l *fsm.Log, next fsm.Log) error {
	if err := a.remove(l); err != nil {
		return err
	}
	return a.put(next)
}

// contradicted reports whether the bucket has entries beyond the LSN at which the metadata
// says that the log was detached.
func contradicted(l *fsm.Log, stays []offline.FoundStay) bool {
	last, ok := l.Last()
	if !ok || last.End == 0 {
		return false
	}
	for _, s := range stays {
		switch {
		case s.Attachment == last.Attachment && s.End > last.End:
			return true
		case s.Attachment > last.Attachment: // only the next stay must begin at that LSN
			return s.First > max(last.End, l.First)
		}
	}
	return false
}

// foundLog is a log as its stays in the bucket describe it.
type foundLog struct {
	fsm.Log
	tail    fragment.LSN
	missing bool // objects after the tail are lost, and may have held more entries
}

func describeLog(id fragment.LogID, stays []offline.FoundStay) foundLog {
	f := foundLog{Log: fsm.Log{ID: id, First: 1, Config: fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault}}, tail: 1}
	for _, s := range stays {
		if at := s.Attached; at != nil {
			f.Name = at.Name
			f.First = max(f.First, at.Trim)
			cleaning := cmp.Or(at.Cleaning, &fragment.Cleaning{})
			f.Config.Compaction = cleaning.Settings
			if at.Fork != nil {
				f.Fork = at.Fork
				f.Base = cleaning.Base
			}
			f.Import = at.Import
			f.Term64 = max(f.Term64, at.Term64)
			f.Config.Attributes = at.Attributes
			f.Config.Topic = *cmp.Or(at.Topic, &fragment.Topic{})
			if at.EntryBytesMax > 0 {
				f.Config.EntryBytesMax = min(at.EntryBytesMax, fsm.EntryBytesMaxLimit)
			}
		}
		f.Generation = max(f.Generation, s.Generation)
		f.Config.Key = cmp.Or(s.Key, f.Config.Key)
		f.tail = max(f.tail, s.First, s.End)
		f.missing = s.Missing
	}
	return f
}

// extentsOf converts stays into the extents that follow the extent before.
func extentsOf(stays []offline.FoundStay, before fsm.Extent) (all []fsm.Extent) {
	previous := before.Attachment
	first := max(before.First, before.End, 1)
	for i, s := range stays {
		x := fsm.Extent{Epoch: s.Epoch, Attachment: s.Attachment, Previous: previous, First: cmp.Or(s.First, first)}
		if i > 0 {
			all[i-1].End = x.First
		}
		all = append(all, x)
		previous = x.Attachment
		first = max(x.First, s.End)
	}
	return all
}

// adoptLog adds a log that the metadata lacks. Of two logs with one name it keeps the newer.
func (a *adoption) adoptLog(f foundLog, stays []offline.FoundStay) error {
	if f.Name == "" {
		f.Name = substituteName(f.ID)
		a.report.Conflicts = append(a.report.Conflicts, nameLost(f.ID))
	}
	if other, ok := a.state.LogByName(f.Name); ok {
		if other.ID > f.ID {
			a.report.drop(f, fmt.Sprintf("was deleted: log %d has its name", other.ID))
			return nil
		}
		if err := a.remove(other); err != nil {
			return err
		}
		a.report.drop(foundLog{Log: *other}, fmt.Sprintf("was deleted since: log %d has its name", f.ID))
	}
	f.Base = f.Base.Trimmed(f.First)
	if f.Base != nil {
		f.First = f.Base.To
	}
	f.Created = a.opened[stays[0].Epoch]
	f.Generation = fencedGeneration(f.Generation)
	a.completeFork(&f)
	f.Fork = a.reachableFork(f)
	f.Extents = keptExtents(extentsOf(stays, fsm.Extent{}), f.OwnFirst())
	if err := a.apply(fsm.NewAdoptLog(f.Log)); err != nil {
		a.report.conflict("log %s (%d) cannot be adopted: %v", f.Name, f.ID, err)
		return nil
	}
	a.reportLog(f, logAdopted)
	return nil
}

// substituteName is the name of a log whose own is nowhere in the bucket.
func substituteName(id fragment.LogID) string { return fmt.Sprintf("%s%d", substitutePrefix, id) }

func hasSubstituteName(l *fsm.Log) bool { return l.Name == substituteName(l.ID) }

const substitutePrefix = "recovered-"

func nameLost(id fragment.LogID) string {
	return fmt.Sprintf("the name of log %d is lost: it is called %s now", id, substituteName(id))
}

// keptExtents returns the extents that the metadata keeps: the last two, and all others that
// are neither empty nor below the trim point first. If the first of them starts after the trim
// point, it is extended down to it, so that readers find those LSNs lost.
func keptExtents(all []fsm.Extent, first fragment.LSN) (out []fsm.Extent) {
	for i, x := range all {
		amongLastTwo := i >= len(all)-2
		hasEntries := x.End != x.First && x.End > first
		if amongLastTwo || hasEntries {
			out = append(out, x)
		}
	}
	if out[0].First > first {
		out[0].First = first
	}
	return out
}

// mergeLog replaces a log with a merge of its extents in the metadata and its stays in the
// bucket. Where they disagree, the bucket wins.
func (a *adoption) mergeLog(known *fsm.Log, f foundLog, stays []offline.FoundStay) error {
	known = known.Unpacked()
	merged := make(map[fragment.Attachment]offline.FoundStay)
	for _, x := range known.Extents {
		merged[x.Attachment] = offline.FoundStay{Log: known.ID, Attachment: x.Attachment, Epoch: x.Epoch, First: x.First, End: x.End}
	}
	for _, s := range stays {
		merged[s.Attachment] = s
	}
	all := slices.SortedFunc(maps.Values(merged), func(x, y offline.FoundStay) int { return cmp.Compare(x.Attachment, y.Attachment) })
	again := *known
	again.Name = cmp.Or(f.Name, known.Name)
	again.Config.Key = cmp.Or(f.Config.Key, known.Config.Key)
	again.First = max(f.First, known.First)
	again.Base = known.Base.Trimmed(f.First)
	again.Generation = fencedGeneration(max(f.Generation, known.Generation))
	again.Term64 = max(f.Term64, known.Term64)
	again.Extents = keptExtents(extentsOf(all, fsm.Extent{}), again.OwnFirst())
	if len(known.Extents) > 0 && known.Extents[0].Attachment == again.Extents[0].Attachment {
		again.Extents[0].Previous = known.Extents[0].Previous // a copy in the trash may still have that extent
	}
	if err := a.remove(known); err != nil {
		return err
	}
	if err := a.put(again); err != nil {
		a.report.conflict("log %s (%d): the bucket contradicts the metadata, and the two cannot be merged: %v; the version in the metadata is kept", known.Name, known.ID, err)
		return a.put(*known)
	}
	a.report.conflict("log %s (%d): the bucket contradicts the metadata, and counts", again.Name, again.ID)
	a.reportLog(f, logMoved)
	return nil
}

// mayHaveLostTerm reports whether only batches tell of a log's newest stay, and its term may be too high for them.
func (a *adoption) mayHaveLostTerm(id fragment.LogID) bool {
	stays := a.stays[id]
	newest := stays[len(stays)-1]
	if newest.Attached != nil || newest.Generation.Term() != math.MaxUint32 {
		return false
	}
	saved, ok := a.in.Base.Log(id)
	if !ok {
		return true
	}
	last, _ := saved.Last()
	return last.Attachment < newest.Attachment // each new term begins a stay
}

// reportLog adds a log, in its current state, to the report.
func (a *adoption) reportLog(f foundLog, state string) {
	l, _ := a.state.Log(f.ID)
	if a.mayHaveLostTerm(f.ID) {
		a.report.conflict("log %s (%d): the record of its newest term is lost, so it accepts any term from %d on; open its primary before older ones can reach it", l.Name, l.ID, l.Term())
	}
	if l.Generation > 0 {
		a.report.Fenced++
	}
	a.report.Logs = append(a.report.Logs, RecoveredLog{
		Name: l.Name, ID: l.ID, State: state, First: l.Start(), Tail: f.tail, Missing: f.missing,
		Exclusive: l.Generation > 0,
	})
}
