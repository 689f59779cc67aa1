package faults

import (
	"cmp"
	"slices"

	"github.com/wpd-io/wpd/testcluster"
)

// acked returns the acknowledged appends in the order of their acknowledgements.
func (h *history) acked() (all []operation) {
	for _, o := range h.ops {
		if o.acked() {
			all = append(all, o)
		}
	}
	slices.SortFunc(all, func(a, b operation) int { return cmp.Compare(a.ret, b.ret) })
	return all
}

// count counts the appends of an outcome.
func (h *history) count(outcome testcluster.Outcome) (n int) {
	for _, o := range h.ops {
		if o.kind == appends && o.outcome == outcome {
			n++
		}
	}
	return n
}

// raced counts the reads and tails that were under way at the same time as an
// append. Appends of unknown outcome, which are so for ever, don't count.
func (h *history) raced() (n int) {
	var begun, over []int64
	for _, o := range h.ops {
		if o.kind == appends && o.outcome != testcluster.Unknown {
			begun, over = append(begun, o.call), append(over, o.ret)
		}
	}
	slices.Sort(begun)
	slices.Sort(over)
	for _, o := range h.ops {
		before, _ := slices.BinarySearch(begun, o.ret)
		gone, _ := slices.BinarySearch(over, o.call)
		if o.kind != appends && before > gone {
			n++
		}
	}
	return n
}
