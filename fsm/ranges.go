package fsm

import (
	"cmp"
	"math"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
)

// NoEnd is the To of a Range that has no end.
const NoEnd = fragment.LSN(math.MaxUint64)

// Range is the LSNs [From, To).
type Range struct{ From, To fragment.LSN }

// Count returns how many of the LSNs [from, to) lie in r.
func (r Range) Count(from, to fragment.LSN) uint64 {
	from, to = max(from, r.From), min(to, r.To)
	return uint64(to - min(from, to))
}

// Ranges are in order, and neither overlap nor touch.
type Ranges []Range

// Union returns the LSNs that any of the uses needs.
func Union(uses []Use) Ranges {
	all := make(Ranges, len(uses))
	for i, u := range uses {
		all[i] = u.Range
	}
	slices.SortFunc(all, func(a, b Range) int { return cmp.Compare(a.From, b.From) })
	joined := all[:0]
	for _, r := range all {
		if last := len(joined) - 1; last >= 0 && r.From <= joined[last].To {
			joined[last].To = max(joined[last].To, r.To)
		} else {
			joined = append(joined, r)
		}
	}
	return joined
}

// Count returns how many of the LSNs [from, to) lie in the ranges.
func (all Ranges) Count(from, to fragment.LSN) (n uint64) {
	for _, r := range all[sort.Search(len(all), func(i int) bool { return all[i].To > from }):] {
		if r.From >= to {
			break
		}
		n += r.Count(from, to)
	}
	return n
}
