package copies

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chainmeta"
	"github.com/wpd-io/wpd/wal/visibility"
)

// extents returns the extents in which a log has stored the LSNs [from, to). It reports false if the first has left no trace.
func (o *Originals) extents(log fragment.LogID, key fragment.KeyID, from, to fragment.LSN) (all []fragment.SharedExtent, whole bool) {
	for _, s := range slices.Backward(o.stays[log]) {
		if from < to && s.From < to {
			all = append(all, fragment.SharedExtent{Log: log, Epoch: s.Epoch, Attachment: s.Attachment, First: s.From, End: to, Key: key})
			to = s.From
		}
	}
	slices.Reverse(all)
	return all, to <= from
}

// plan returns the records that a log would have with an earlier base, which may be nil. Entries that have left no
// trace are given to a neighbouring extent of the same log, which has then lost them.
func (o *Originals) plan(u user, earlier *fragment.Base) (_ Undo, ok bool) {
	l := *u.Unpacked()
	l.Base = earlier
	l.First = u.Start()
	undo := Undo{Log: &l, Item: u.item, Damaged: u.Base}
	if earlier != nil {
		l.First = earlier.To
		if !u.mayNeed(earlier.Key) || !o.planEarlier(u, &undo) {
			return undo, false
		}
	}
	kept := chainmeta.StoredExtents(u.Log)
	end := u.First
	if len(kept) > 0 {
		end = kept[0].First
	}
	dropped, ok := o.dropped(u, l.First, end, kept)
	if !ok {
		return undo, false
	}
	if len(kept) > 0 && kept[0].First < end {
		beginAt(&l, kept[0].First)
	}
	own := slices.IndexFunc(dropped, func(x fragment.SharedExtent) bool { return x.Log == l.ID })
	if own < 0 {
		own = len(dropped)
	}
	l.Extents = append(ownOf(dropped[own:]), l.Extents...)
	if own > 0 {
		fork := *l.Fork
		fork.Shared = slices.Concat(dropped[:own], fork.Shared)
		l.Fork = &fork
	}
	undo.need(slices.Concat(dropped, kept), l.First, u.First)
	return undo, true
}

// beginAt moves the start of a log's first extent, in a copy of the extents.
func beginAt(l *fsm.Log, first fragment.LSN) {
	if len(l.Shared()) == 0 {
		l.Extents = slices.Clone(l.Extents)
		l.Extents[0].First = first
		return
	}
	fork := *l.Fork
	fork.Shared = slices.Clone(fork.Shared)
	fork.Shared[0].First = first
	l.Fork = &fork
}

// planEarlier adds the log of the earlier base.
func (o *Originals) planEarlier(u user, undo *Undo) (whole bool) {
	b := undo.Log.Base
	if l := cmp.Or(o.records[b.Log], o.bases[b.Log]); l != nil {
		undo.need(chainmeta.StoredExtents(l), 1, b.Tail)
		return true
	}
	extents, whole := o.extents(b.Log, b.Key, 1, b.Tail)
	undo.need(extents, 1, b.Tail)
	undo.Earlier = &fsm.Log{
		ID: b.Log, Name: fsm.BaseName(u.owner, uint64(b.Log)), ConfigVersion: 1, First: 1, Created: b.Time, Extents: ownOf(extents),
		Config: fsm.LogConfig{EntryBytesMax: fsm.EntryBytesMaxDefault, Key: b.Key, Attributes: visibility.WithEarlierBase(u.attributes, nil)},
	}
	return whole
}

// dropped returns the extents of a log's LSNs [from, to), which it or its ancestors have stored. It may move the start
// of the first of kept, which follow them.
func (o *Originals) dropped(u user, from, to fragment.LSN, kept []fragment.SharedExtent) (all []fragment.SharedExtent, ok bool) {
	for _, id := range u.lineage() {
		// A log without a record counts as no fork. What it has not stored itself is then not found.
		start := fragment.LSN(1)
		key := u.Base.Key
		keyKnown := id == u.owner || u.Config.Key.IsZero()
		if l := o.records[id]; l != nil {
			start = l.Fork.Start()
			key = l.Config.Key
			keyKnown = true
		} else if u.owner != 0 && id > u.owner { // it was forked after the cleaning
			continue
		}
		start = max(start, from)
		if start >= to {
			continue
		}
		extents, whole := o.extents(id, key, start, to)
		switch {
		case !keyKnown || !u.mayNeed(key):
			return nil, false
		case whole:
		case o.records[id] == nil: // the rest may be its source's
			return nil, false
		case len(extents) > 0:
			extents[0].First = start
		case len(all) == 0 && len(kept) > 0 && kept[0].Log == id:
			kept[0].First = start
		default:
			return nil, false
		}
		all = append(extents, all...)
		to = start
	}
	return all, to <= from
}

// mayNeed reports whether a log may come to depend on a key. One that it does not need yet may have been erased.
func (u user) mayNeed(key fragment.KeyID) bool { return key.IsZero() || slices.Contains(u.Keys(), key) }

// ownOf returns extents as the log that stored them records them.
func ownOf(extents []fragment.SharedExtent) (all []fsm.Extent) {
	var previous fragment.Attachment
	for _, x := range extents {
		all = append(all, fsm.Extent{Epoch: x.Epoch, Attachment: x.Attachment, Previous: previous, First: x.First, End: x.End})
		previous = x.Attachment
	}
	return all
}

// need adds the LSNs [from, to) of some extents to the originals.
func (u *Undo) need(extents []fragment.SharedExtent, from, to fragment.LSN) {
	u.Entries = append(u.Entries, entriesIn(extents, from, to)...)
}
