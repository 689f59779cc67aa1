package adopt

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// chooseTrimPoints sets the field first of each log. A log is trimmed to its last gap, unless that hides an entry which no
// other log serves. Such an entry may belong to a fork that is not known to be one.
func (a *adoption) chooseTrimPoints(all []*remains, bases map[fragment.LogID]*fragment.Base) {
	served := make(servedEntries)
	for item := range a.state.Trash() {
		for _, l := range item.Logs {
			served.add(a.remainsOf(l.Log), fsm.Range{From: l.First, To: cmp.Or(l.Tail, fsm.NoEnd)})
		}
	}
	for _, r := range all {
		r.first = r.afterGaps()
		if b := bases[r.log.ID]; b != nil {
			r.first = b.To
		}
		served.add(r, fsm.Range{From: r.first, To: fsm.NoEnd})
	}
	// Forks go first, because a source can only serve their entries with a gap behind them.
	newestFirst := slices.SortedFunc(slices.Values(all), func(x, y *remains) int { return cmp.Compare(y.log.ID, x.log.ID) })
	for _, r := range newestFirst {
		if first := served.firstMissing(r); first < r.first && bases[r.log.ID] == nil {
			r.first = first
			served.add(r, fsm.Range{From: first, To: fsm.NoEnd})
		}
	}
}

// servedEntries has ranges by the log that stored them, in the order of their starts. They may overlap.
type servedEntries map[fragment.LogID][]fsm.Range

// add notes that a log serves what it has left within a range.
func (s servedEntries) add(r *remains, within fsm.Range) {
	for _, k := range r.ranges {
		k.From = max(k.From, within.From)
		k.To = min(k.To, within.To)
		if k.From >= k.To {
			continue
		}
		i, _ := slices.BinarySearchFunc(s[k.storedBy], k.From, func(x fsm.Range, from fragment.LSN) int { return cmp.Compare(x.From, from) })
		s[k.storedBy] = slices.Insert(s[k.storedBy], i, k.Range)
	}
}

// firstMissing returns the first LSN that a log has left and that is not served; fsm.NoEnd if there is none.
func (s servedEntries) firstMissing(r *remains) fragment.LSN {
	for _, k := range r.ranges {
		next := k.From
		for _, x := range s[k.storedBy] {
			if x.From > next || next >= k.To {
				break
			}
			next = max(next, x.To)
		}
		if next < k.To {
			return next
		}
	}
	return fsm.NoEnd
}
