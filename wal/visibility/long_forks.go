package visibility

import (
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// An attach record must fit into a fragment, so it lists only the newest shared extents of a long fork. A reader
// whose metadata lack the fork finds the others with the logs that the fork descends from.

// ListedFork returns what an attach record has of a fork, which may be nil.
func ListedFork(f *fragment.Fork) *fragment.Fork {
	if f == nil || len(f.Shared) <= fsm.SharedExtentsMax {
		return f
	}
	listed := *f
	listed.Shared = f.Shared[len(f.Shared)-fsm.SharedExtentsMax:]
	return &listed
}

// LacksExtents reports whether the fork of an attach record leaves out extents that hold LSNs from first on. f may be nil.
func LacksExtents(f *fragment.Fork, first fragment.LSN) bool {
	return f != nil && len(f.Shared) == fsm.SharedExtentsMax && f.Shared[0].First > first
}

// Predecessors has, by attachment, the extent that holds the entries before that attachment's. It is the same
// extent in every log that has both.
type Predecessors map[fragment.Attachment]fragment.SharedExtent

// Add takes the extents of one log, in order. Their ends do not matter, and they may be empty.
func (p Predecessors) Add(extents []fragment.SharedExtent) {
	var before fragment.SharedExtent
	for i, x := range extents {
		if i > 0 && extents[i-1].First < x.First {
			before = extents[i-1]
		}
		// Of two answers, the earlier extent is from a list that has lost the later one.
		if p[x.Attachment].Attachment < before.Attachment && before.Attachment < x.Attachment {
			p[x.Attachment] = before
		}
	}
}

// Complete returns a fork for which LacksExtents holds with its extents from first on. LSNs whose extent is
// unknown are added to the oldest known one, where readers find them lost. whole says that there are none.
func (p Predecessors) Complete(f *fragment.Fork, first fragment.LSN) (_ *fragment.Fork, whole bool) {
	newestFirst := slices.Clone(f.Shared)
	slices.Reverse(newestFirst)
	whole = true
	for oldest := f.Shared[0]; oldest.First > first; {
		before, ok := p[oldest.Attachment]
		if !ok || before.First >= oldest.First {
			newestFirst[len(newestFirst)-1].First = first
			whole = false
			break
		}
		before.End = oldest.First
		newestFirst = append(newestFirst, before)
		oldest = before
	}
	completed := *f
	completed.Shared = newestFirst
	slices.Reverse(completed.Shared)
	return &completed, whole
}
