package fsm

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// A copy without a Tail follows its log: it keeps its own start, base and configuration, and gets each new extent.
// So it has the entries that are appended after a wrong setting and then released by it. It needs a new extent from
// before that has any entry, so what is needed of an attachment still never grows.

// LevelExactRestores is the feature level at which the trash follows living logs and keeps the commits that
// deleted logs miss, and at which an import takes the state of its writers.
const LevelExactRestores uint64 = 7

// levelCompleteTrash is the feature level at which the trash keeps all that a change of the configuration releases: also
// of partitions that are added later, and after any recovery. From it on, a restore from the trash
// also takes the highest term that the cluster knows.
const levelCompleteTrash uint64 = 8

// updateTrashedLogs brings the copies of a log up to date with its next record.
func (s *State) updateTrashedLogs(old, next *Log) {
	if sameEnd(old, next) {
		return
	}
	var changed []*TrashItem
	for item, p := range s.TrashSharing(old.ID) {
		updated := item.Logs[p].updated(s, old, next)
		if updated == nil {
			continue
		}
		copied := *item
		copied.Logs = slices.Clone(item.Logs)
		copied.Logs[p].Log = updated
		changed = append(changed, &copied)
	}
	for _, item := range changed {
		storeTrashItem(s, item)
	}
}

// sameEnd reports whether two records of a log agree in all that a copy takes over.
func sameEnd(a, b *Log) bool {
	lastA, _ := a.Last()
	lastB, _ := b.Last()
	sameWriter := a.Generation == b.Generation && sameImport(a.Import, b.Import)
	return lastA == lastB && sameWriter && slices.Equal(a.ValueSpans, b.ValueSpans)
}

// updated returns nil if a copy stays as it is.
func (l TrashedLog) updated(s *State, old, next *Log) *Log {
	if l.ID != old.ID {
		return nil
	}
	last, _ := l.Last()
	oldLast, _ := old.Last()
	if s.cluster.Feature >= LevelExactRestores && l.Tail == 0 && last == oldLast {
		if followed := l.followed(s, next); followed != nil {
			return followed
		}
	}
	if l.Attachment == 0 || l.Attachment != old.Attachment || l.Attachment == next.Attachment {
		return nil
	}
	// The chain could not tell the extent's end later, because it keeps only the state of a log's last attachment.
	ended := *l.Log
	ended.Attachment = 0
	ended.Extents = slices.Clone(ended.Extents)
	ended.Extents[len(ended.Extents)-1].End = next.endOf(old.Attachment)
	return &ended
}

// endOf returns where an attachment ends that the log has left. A blank one was replaced by the next.
func (l *Log) endOf(a fragment.Attachment) fragment.LSN {
	for _, x := range l.AllExtents() {
		if x.Attachment > a {
			return x.First
		}
	}
	last, _ := l.Last()
	return last.End
}

// followed returns a copy that ends where the log next does; nil if their extents do not fit together.
func (l *Log) followed(s *State, next *Log) *Log {
	last, written := l.Last()
	added := next.extentsAfter(last.Attachment)
	followed := *l
	followed.Extents = slices.Clone(l.Extents)
	if len(added) == 0 && written {
		followed.Extents[len(l.Extents)-1], _ = next.Last()
	}
	for i, x := range added {
		before, _ := followed.Last()
		// A recovery has left extents out. The one before then reaches over their LSNs, and a reader finds those lost.
		bridged := s.cluster.Feature >= levelCompleteTrash && before.End < x.First
		if before.End != 0 && before.End != x.First && !bridged {
			return nil
		}
		blank := i == 0 && written && x.First == last.First && !next.hasAttachment(last.Attachment)
		followed.Extents = extended(followed.Extents, x, blank)
	}
	followed.attach()
	followed.dropTrimmed()
	followed.Generation = next.Generation
	followed.Term64 = next.Term64
	followed.Released = next.Released
	followed.Import = next.Import
	followed.Importer = next.Importer
	followed.recoveredEnds = next.recoveredEnds
	closed := slices.DeleteFunc(slices.Clone(l.ValueSpans), ValueSpan.Open)
	followed.ValueSpans = boundSpans(append(closed, next.ValueSpans...))
	// A recovery checks only the extents that the log itself keeps.
	adopted := len(added) > 1 || !written
	if adopted && s.checkFacts(followed.Unpacked(), chainsOf(s)) != nil {
		return nil
	}
	followed.pack()
	return &followed
}

// rejoinTrashedLogs lets the copies of a log follow it again, after a recovery has deleted the log and adopted it with
// other extents. A copy takes those, and keeps its own earlier ones.
func rejoinTrashedLogs(s *State, adopted *Log) {
	if s.cluster.Feature < levelCompleteTrash {
		return
	}
	extents := adopted.AllExtents()
	var changed []*TrashItem
	for item, p := range s.TrashSharing(adopted.ID) {
		l := item.Logs[p]
		if l.ID != adopted.ID || l.Tail != 0 {
			continue
		}
		earlier := *l.Unpacked()
		earlier.Extents = slices.DeleteFunc(slices.Clone(earlier.Extents), func(x Extent) bool {
			return len(extents) == 0 || x.Attachment >= extents[0].Attachment
		})
		rejoined := earlier.followed(s, adopted)
		if rejoined == nil || s.checkFacts(rejoined.Unpacked(), chainsOf(s)) != nil {
			continue
		}
		copied := *item
		copied.Logs = slices.Clone(item.Logs)
		copied.Logs[p].Log = rejoined
		changed = append(changed, &copied)
	}
	for _, item := range changed {
		storeTrashItem(s, item)
	}
}

// chainsOf returns the look-up that checkFacts needs.
func chainsOf(s *State) func(fragment.Epoch) *Chain {
	return func(e fragment.Epoch) *Chain {
		c, _ := s.Chain(e)
		return c
	}
}

// extentsAfter returns the extents that follow an attachment. The caller must not change them.
func (l *Log) extentsAfter(a fragment.Attachment) []Extent {
	extents := l.Extents
	if len(extents) > 0 && extents[0].Attachment > a {
		extents = l.AllExtents()
	}
	i := len(extents)
	for i > 0 && extents[i-1].Attachment > a {
		i--
	}
	return extents[i:]
}
