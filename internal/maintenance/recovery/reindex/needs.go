package reindex

import (
	"cmp"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/chainmeta"
)

// stay is one attachment of a log.
type stay struct {
	log        fragment.LogID
	attachment fragment.Attachment
}

func compareStays(a, b stay) int {
	return cmp.Or(cmp.Compare(a.log, b.log), cmp.Compare(a.attachment, b.attachment))
}

// needs tells which entries the logs, their forks and the trash still need.
type needs struct {
	state *fsm.State
	cache map[stay]fsm.Ranges
}

func newNeeds(s *fsm.State) *needs { return &needs{state: s, cache: make(map[stay]fsm.Ranges)} }

// knows reports whether the metadata tell where a stay begins, and what is trimmed of it.
func (n *needs) knows(k stay) bool { return k.attachment <= n.state.HighestAttachment() }

// of returns the needed LSNs of a stay, as far as they may lie in its extent.
func (n *needs) of(k stay) fsm.Ranges {
	if !n.knows(k) {
		return fsm.Ranges{{From: 1, To: fsm.NoEnd}}
	}
	ranges, ok := n.cache[k]
	if ok {
		return ranges
	}
	uses := n.state.Uses(k.log, k.attachment)
	for i, u := range uses {
		extents := u.Log.AllExtents()
		if j := slices.IndexFunc(extents, func(x fsm.Extent) bool { return x.Attachment == k.attachment }); j >= 0 {
			uses[i].From = max(u.From, extents[j].First)
			uses[i].To = min(u.To, cmp.Or(extents[j].End, fsm.NoEnd))
		}
	}
	ranges = fsm.Union(slices.DeleteFunc(uses, func(u fsm.Use) bool { return u.From >= u.To }))
	n.cache[k] = ranges
	return ranges
}

// chainExtent is what a log, a fork or a copy in the trash has of a stay.
type chainExtent struct {
	stay
	first   fragment.LSN
	reached fragment.LSN // the stay has come at least this far
}

// extentsOn looks at all logs for the extents on a chain.
func (n *needs) extentsOn(e fragment.Epoch) (all []chainExtent) {
	for l := range chainmeta.LogsAndTrash(n.state) {
		for _, x := range l.AllExtents() {
			if x.Epoch == e {
				all = append(all, chainExtent{stay{l.ID, x.Attachment}, x.First, cmp.Or(x.End, max(x.First, l.First))})
			}
		}
		for _, x := range l.Shared() {
			if x.Epoch == e {
				all = append(all, chainExtent{stay{x.Log, x.Attachment}, x.First, x.End})
			}
		}
	}
	return all
}

// within returns the parts of ranges in [from, to).
func within(ranges fsm.Ranges, from, to fragment.LSN) (parts fsm.Ranges) {
	for _, r := range ranges {
		r = fsm.Range{From: max(r.From, from), To: min(r.To, to)}
		if r.From < r.To {
			parts = append(parts, r)
		}
	}
	return parts
}

// uncovered returns the parts of ranges that no row has. The rows are in order, and do not overlap.
func uncovered(ranges fsm.Ranges, rows []fragment.Row) (holes fsm.Ranges) {
	for _, r := range ranges {
		for _, row := range rowsAfter(rows, r.From) {
			if row.First >= r.To {
				break
			}
			if r.From < row.First {
				holes = append(holes, fsm.Range{From: r.From, To: row.First})
			}
			r.From = row.End()
		}
		if r.From < r.To {
			holes = append(holes, r)
		}
	}
	return holes
}

// rowsAfter returns the rows that end after an LSN.
func rowsAfter(rows []fragment.Row, lsn fragment.LSN) []fragment.Row {
	return rows[sort.Search(len(rows), func(i int) bool { return rows[i].End() > lsn }):]
}

func rangeOf(row fragment.Row) fsm.Range { return fsm.Range{From: row.First, To: row.End()} }

func sortRows(rows []fragment.Row) {
	slices.SortStableFunc(rows, func(a, b fragment.Row) int { return cmp.Compare(a.First, b.First) })
}
