package reindex

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
)

// stayRows is what a draft has of one stay.
type stayRows struct {
	stay
	bounds fsm.Range      // the LSNs that belong to the cut
	wanted fsm.Ranges     // the needed ones among them
	good   []fragment.Row // in objects that are there, and not known to be damaged
	bad    []fragment.Row // the others, and the lost rows
	holes  fsm.Ranges     // what good lacks of wanted
}

// rebuildRows finds a place for the needed entries that a draft has no intact row of. It reports whether it found any.
func (r *rebuild) rebuildRows(ctx context.Context, d *draft) (changed bool, err error) {
	x := d.index
	nothingToAdd := !d.rebuilt && len(r.spares.rows) == 0
	if x.From >= x.To || nothingToAdd {
		return false, nil
	}
	all := r.staysOf(d)
	for _, s := range all {
		changed = r.useInPlace(d, s) || changed
	}
	if err := r.dropDamaged(ctx, all); err != nil {
		return false, err
	}
	for _, s := range all {
		s.holes = uncovered(s.wanted, s.good)
	}
	packs, err := r.copyHoles(ctx, d, all)
	if err != nil {
		return false, err
	}
	changed = changed || len(packs) > 0
	if changed || d.rebuilt {
		r.setRows(d, all, packs)
	}
	return changed, nil
}

// staysOf returns the stays that may have rows in a draft, in order.
func (r *rebuild) staysOf(d *draft) (all []*stayRows) {
	x := d.index
	stays := make(map[stay]bool)
	for _, l := range x.Logs {
		stays[stay{l.Log, l.Attachment}] = true
	}
	for _, s := range slices.Concat(x.States, r.before.States) {
		stays[stay{s.Log, s.Attachment}] = true
	}
	for k := range r.spares.rows {
		stays[k] = true
	}
	for _, k := range slices.SortedFunc(maps.Keys(stays), compareStays) {
		s := &stayRows{stay: k, bounds: r.boundsOf(x, k)}
		for _, row := range x.Find(k.log, k.attachment) {
			if !row.Lost && r.listed.Has(row.Object()) {
				s.good = append(s.good, row)
			} else {
				s.bad = append(s.bad, row)
			}
		}
		s.wanted = within(r.needs.of(k), s.bounds.From, s.bounds.To)
		if x.Compacted && !d.rebuilt && !r.needs.knows(k) { // only the index tells what was trimmed or deleted
			s.wanted = nil
			for _, row := range x.Find(k.log, k.attachment) {
				s.wanted = append(s.wanted, rangeOf(row))
			}
		}
		all = append(all, s)
	}
	return all
}

// boundsOf returns the LSNs between the ends before an index and its own, if a stay may have any of them.
func (r *rebuild) boundsOf(x *fragment.Index, k stay) fsm.Range {
	from, _ := r.before.State(k.log)
	to, _ := x.State(k.log)
	if k.attachment < from.Attachment || k.attachment > to.Attachment {
		return fsm.Range{}
	}
	return fsm.Range{From: from.End, To: to.End}
}

// useInPlace adds the spare slices that fit between the good rows as they are. Of two that overlap, it takes the one of
// the later job, which has replaced the other.
func (r *rebuild) useInPlace(d *draft, s *stayRows) bool {
	var added []fragment.Row
	for row := range r.spares.overlapping(s.stay, s.bounds) {
		next := rowsAfter(s.good, row.First)
		overlaps := len(next) > 0 && next[0].First < row.End()
		outside := row.First < s.bounds.From || row.End() > s.bounds.To
		if overlaps || outside || !isWanted(s.wanted, row) || !r.mayReference(d, s.stay, row) {
			continue
		}
		switch last := len(added) - 1; {
		case last < 0 || added[last].End() <= row.First:
			added = append(added, row)
		case row.Job.Compare(added[last].Job) > 0:
			added[last] = row
		}
	}
	s.good = append(s.good, added...)
	sortRows(s.good)
	return len(added) > 0
}

func isWanted(wanted fsm.Ranges, row fragment.Row) bool {
	i := sort.Search(len(wanted), func(i int) bool { return wanted[i].To > row.First })
	return i < len(wanted) && wanted[i].From < row.End()
}

// mayReference reports whether an index may point to a spare slice. What any earlier metadata show to be dead must stay
// dead, because a backup still deletes by them, and so may a node that has not stopped yet. Such a slice is copied.
func (r *rebuild) mayReference(d *draft, k stay, row fragment.Row) bool {
	x := d.index
	o := r.spares.objects[row.Object()]
	isFragment := row.Job.IsZero()
	switch {
	case o.salvaged, isFragment && (row.N < x.From || row.N >= x.To):
		return false
	case r.InMemory, isFragment && !x.Compacted, d.oldJobs[row.Job]:
		return true
	}
	// The lost index has kept an older object that no compaction would copy, and that no other object replaces.
	return row.Job.Compare(d.lastJob) < 0 && o.keptAsIs && !r.spares.repeats(k, row)
}

// dropDamaged reads the objects whose entries another object has too, and moves the rows of damaged ones to bad.
func (r *rebuild) dropDamaged(ctx context.Context, all []*stayRows) error {
	damaged := make(map[fragment.ObjectID]bool)
	for _, s := range all {
		for _, row := range s.good {
			if r.spares.repeats(s.stay, row) {
				damaged[row.Object()] = false
			}
		}
	}
	err := scan(ctx, r.store, r.Chain, sortedIDs(damaged), segment.ScanOptions{Whole: true}, func(id fragment.ObjectID, x *segment.Scanned) error {
		hasBadSlice := slices.ContainsFunc(x.Contents, func(c segment.Content) bool { return c.Err != nil })
		damaged[id] = x.Damage != nil || len(x.Contents) == 0 || hasBadSlice
		if damaged[id] {
			r.result.Damaged = append(r.result.Damaged, id)
		}
		return nil
	})
	for _, s := range all {
		s.good = slices.DeleteFunc(s.good, func(row fragment.Row) bool {
			if damaged[row.Object()] {
				s.bad = append(s.bad, row)
			}
			return damaged[row.Object()]
		})
	}
	return err
}

// setRows puts the rows into a draft. Entries without an intact copy keep their bad rows, so that an object that is
// put back is used again. If the draft has packs, its cut counts as compacted.
func (r *rebuild) setRows(d *draft, all []*stayRows, packs map[fragment.ObjectID]uint32) {
	x := d.index
	sizes := r.sizesOf(x, packs)
	for _, s := range all {
		x.Compacted = x.Compacted || slices.ContainsFunc(s.good, func(row fragment.Row) bool { return !row.Job.IsZero() })
	}
	kept := make(map[fragment.ObjectID]bool)
	x.Logs = nil
	for _, s := range all {
		rows := s.withBadRows(x)
		if d.rebuilt {
			rows = r.withLostRows(x, s, rows)
		}
		if len(rows) == 0 {
			continue
		}
		if !x.Compacted {
			orderLostRows(rows)
		}
		x.Logs = append(x.Logs, fragment.IndexLog{Log: s.log, Attachment: s.attachment, Rows: rows})
		i, hasState := slices.BinarySearchFunc(x.States, s.log, compareLog)
		for _, row := range rows {
			if !row.Lost {
				kept[row.Object()] = true
			}
			if hasState {
				x.States[i].Time = max(x.States[i].Time, row.TimeMax)
			}
		}
	}
	x.Objects = nil
	if x.Compacted {
		for _, id := range sortedIDs(kept) {
			x.Objects = append(x.Objects, fragment.IndexObject{ID: id, Bytes: sizes(id)})
		}
	}
}

// sizesOf returns a function that tells the bytes of all slices of an object.
func (r *rebuild) sizesOf(x *fragment.Index, packs map[fragment.ObjectID]uint32) func(fragment.ObjectID) uint32 {
	old := make(map[fragment.ObjectID]uint32)
	for _, l := range x.Logs {
		for _, row := range l.Rows {
			old[row.Object()] += row.Length
		}
	}
	for _, o := range x.Objects {
		old[o.ID] = o.Bytes
	}
	return func(id fragment.ObjectID) uint32 { return max(old[id], packs[id], r.spares.objects[id].bytes) }
}

// withBadRows returns the good rows, and between them the rest of the bad ones. A reader takes from a shortened row
// the batches that have its LSNs.
func (s *stayRows) withBadRows(x *fragment.Index) []fragment.Row {
	rows := slices.Clone(s.good)
	sortRows(s.bad)
	var done fragment.LSN // a damaged slice that was used in place may overlap a row of the old index
	for _, row := range s.bad {
		rest := fsm.Ranges{{From: max(row.First, done), To: row.End()}}
		done = max(done, row.End())
		for _, part := range uncovered(rest, s.good) {
			row.First = part.From
			row.Count = uint64(part.To - part.From)
			if !x.Compacted || isWanted(s.wanted, row) {
				rows = append(rows, row)
			}
		}
	}
	sortRows(rows)
	return rows
}

// withLostRows adds a lost row for the entries that the metadata know of, and no row has.
func (r *rebuild) withLostRows(x *fragment.Index, s *stayRows, rows []fragment.Row) []fragment.Row {
	needed := r.needs.of(s.stay)
	end, _ := x.State(s.log)
	endUnknown := s.attachment < end.Attachment && len(needed) > 0 && needed[len(needed)-1].To == fsm.NoEnd
	if !r.needs.knows(s.stay) || endUnknown {
		return rows
	}
	n := min(r.listed.firstMissing(x.From), x.To-1) // the collector keeps the fragment that a lost row names
	for _, hole := range uncovered(s.wanted, rows) {
		rows = append(rows, fragment.Row{N: n, First: hole.From, Count: uint64(hole.To - hole.From), Lost: true})
	}
	sortRows(rows)
	return rows
}

// orderLostRows makes each lost row name a fragment between those of its neighbours, as the format requires.
func orderLostRows(rows []fragment.Row) {
	for i := len(rows) - 2; i >= 0; i-- {
		if rows[i].Lost {
			rows[i].N = min(rows[i].N, rows[i+1].N)
		}
	}
	for i := 1; i < len(rows); i++ {
		if rows[i].Lost {
			rows[i].N = max(rows[i].N, rows[i-1].N)
		}
	}
}

func compareLog(s fragment.LogState, log fragment.LogID) int { return cmp.Compare(s.Log, log) }
