package trash

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// Mark follows a name in reports. It tells a log of the trash from the log itself, and from a later log of that name.
const Mark = " (in the trash)"

// Marked returns a copy of a log of the trash whose name has the Mark.
func Marked(l *fsm.Log) *fsm.Log {
	marked := *l
	marked.Name += Mark
	return &marked
}

// Uses is State.Uses for reports. The uses of logs come first, unchanged. An item has only those LSNs of the
// attachment that no log and no newer item needs, so it may have several uses or none. Its logs are Marked.
func Uses(s *fsm.State, log fragment.LogID, a fragment.Attachment) []fsm.Use {
	all := s.Uses(log, a)
	logs := slices.IndexFunc(all, func(u fsm.Use) bool { return u.Trash != nil })
	if logs < 0 {
		return all
	}
	uses := slices.Clone(all[:logs])
	needed := fsm.Union(uses)
	for _, u := range slices.Backward(all[logs:]) {
		if needed.Count(u.From, u.To) == u.Count(u.From, u.To) {
			continue
		}
		if u.Log.ID == log {
			u.Range = WithinExtent(u, a)
		}
		for _, r := range without(u.Range, needed) {
			uses = append(uses, fsm.Use{Log: Marked(u.Log), Range: r, Trash: u.Trash})
		}
		needed = with(needed, u.Range)
	}
	return uses
}

// with returns the union of some ranges and one more.
func with(some fsm.Ranges, more fsm.Range) fsm.Ranges {
	if more.From >= more.To {
		return some
	}
	all := []fsm.Use{{Range: more}}
	for _, r := range some {
		all = append(all, fsm.Use{Range: r})
	}
	return fsm.Union(all)
}

// WithinExtent returns the part of a log's own use that it stored under an attachment.
func WithinExtent(u fsm.Use, a fragment.Attachment) fsm.Range {
	for _, x := range u.Log.AllExtents() {
		if x.Attachment == a {
			return fsm.Range{From: max(u.From, x.First), To: min(u.To, cmp.Or(x.End, fsm.NoEnd))}
		}
	}
	return u.Range
}

// without returns the parts of r that lie in none of the others.
func without(r fsm.Range, others fsm.Ranges) (left fsm.Ranges) {
	for _, other := range others {
		if to := min(r.To, other.From); r.From < to {
			left = append(left, fsm.Range{From: r.From, To: to})
		}
		r.From = max(r.From, other.To)
	}
	if r.From < r.To {
		left = append(left, r)
	}
	return left
}

// stored returns the extents that a log of the trash reads: those that it shares, then its own.
// End is 0 for one that is open.
func stored(l fsm.TrashedLog) []fragment.SharedExtent {
	all := slices.Clone(l.Shared())
	for _, x := range l.AllExtents() {
		all = append(all, fragment.SharedExtent{Log: l.ID, Epoch: x.Epoch, Attachment: x.Attachment, First: x.First, End: x.End})
	}
	return all
}

// Need is a range of an extent that only the trash needs.
type Need struct {
	fsm.Use // its log is Marked
	Extent  fragment.SharedExtent
}

// Needs returns all that only the trash needs, each LSN once. It leaves out bases and snapshots, which are logs.
func Needs(s *fsm.State) (all []Need) {
	seen := make(map[fragment.Attachment]bool)
	for item := range s.Trash() {
		for _, l := range item.Logs {
			for _, x := range stored(l) {
				if seen[x.Attachment] {
					continue
				}
				seen[x.Attachment] = true
				for _, u := range Uses(s, x.Log, x.Attachment) {
					if u.Trash != nil {
						all = append(all, Need{u, x})
					}
				}
			}
		}
	}
	return all
}

// Needing returns the newest log of the trash that needs any of a log's entries [from, to), Marked; nil if none does.
func Needing(s *fsm.State, log fragment.LogID, from, to fragment.LSN) (newest *fsm.Log) {
	for item, p := range s.TrashSharing(log) {
		l := item.Logs[p]
		for _, x := range stored(l) {
			kept := fsm.Range{From: max(x.First, l.First), To: min(cmp.Or(x.End, fsm.NoEnd), cmp.Or(l.Tail, fsm.NoEnd))}
			if x.Log == log && kept.Count(from, to) > 0 {
				newest = Marked(l.Log)
			}
		}
	}
	return newest
}

// Keeper returns the newest item that needs a base or the data log of a snapshot, with the item's log that does,
// Marked. It returns nil unless only the trash needs that log.
func Keeper(s *fsm.State, internal fragment.LogID) (*fsm.TrashItem, *fsm.Log) {
	var newest *fsm.TrashItem
	var partition int
	for item, p := range s.TrashSharing(internal) {
		newest, partition = item, p
	}
	if newest == nil {
		return nil, nil
	}
	l, ok := s.Log(internal)
	if !ok || !fsm.Internal(l.Name) || s.BaseUser(internal) != nil || s.SnapshotUser(internal) != nil {
		return nil, nil
	}
	return newest, Marked(newest.Logs[partition].Log)
}

// BaseUsers returns the logs that have a base. If only the trash needs the base, it returns the log of Keeper.
func BaseUsers(s *fsm.State, base fragment.LogID) []*fsm.Log {
	if _, l := Keeper(s, base); l != nil && l.Base.ID() == base {
		return []*fsm.Log{l}
	}
	return slices.Collect(s.BaseUsers(base))
}
