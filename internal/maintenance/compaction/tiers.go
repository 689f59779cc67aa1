package compaction

import (
	"cmp"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
)

// The packs of one job have each log's entries in one place: an LSM tree calls that a sorted run. A reader visits
// every sorted run that has entries of its log. So adjacent sorted runs of small slices are merged into one.
//
// A merge waits until its result is several times as large as its largest input. Both the copies of an entry and
// the sorted runs of a chain then grow with the logarithm of its size.

// Tiers are the limits of the policy that keeps a reader's requests few.
type Tiers struct {
	// LooseFragments is how many fragments of an open chain are compacted without waiting for Config.Delay.
	LooseFragments int
	// Growth is how many times larger than its largest input the result of a merge is, on a chain that still grows.
	Growth uint64
	// Runs is how many sorted runs a merge takes at least.
	Runs int
	// MergeRows bounds the rows of the cuts that a merge joins, and with them its memory: about 200 bytes for each.
	MergeRows int
	// WindowBytes is how much of its packs a merge holds at a time, unless one slice is larger.
	WindowBytes int64
}

// Limits are the tiers in use. Tests lower them, so that short histories reach merges.
var Limits = Tiers{LooseFragments: 512, Growth: 8, Runs: 4, MergeRows: 1 << 19, WindowBytes: fragment.FragmentBytes}

const (
	// finalGrowth replaces Tiers.Growth where no later sorted run is waited for: on a sealed chain, and in an eager pass.
	finalGrowth = 2
	// mergeBytesMax bounds what a merge copies, because new cuts wait for it.
	mergeBytesMax = 1 << 30
	// finalBytes is the size from which on a sorted run is not merged again. That bounds the copies of an entry.
	finalBytes = mergeBytesMax / 8
)

// sortedRun is the packs of small slices that one job has written.
type sortedRun struct {
	job    fragment.Job
	bytes  uint64          // that are live
	oldest fragment.Micros // orders the sorted runs of a cut: a later job may have copied earlier entries
}

// outline is what planMerge needs to know of a compacted cut.
type outline struct {
	from, to uint64
	rows     int
	runs     []sortedRun // the oldest first
}

// mergeable reports whether an object is a pack that a merge would copy. Slices that are large already never are,
// nor those that retention is about to trim.
func (o *object) mergeable() bool {
	return !o.id.Job.IsZero() && o.slices > 0 && o.hasSmallSlices() && o.lasting
}

func (o *object) hasSmallSlices() bool { return o.rowBytes/o.slices < sliceBytesMin }

// outlineOf returns the outline of a run, with the objects for which counts is true.
func outlineOf(r *run, counts func(*object) bool) outline {
	byJob := make(map[fragment.Job]sortedRun)
	for _, o := range r.objects {
		if !counts(o) {
			continue
		}
		s, known := byJob[o.id.Job]
		if !known {
			s = sortedRun{job: o.id.Job, oldest: o.oldest}
		}
		s.bytes += o.live
		s.oldest = min(s.oldest, o.oldest)
		byJob[o.id.Job] = s
	}
	runs := slices.SortedFunc(maps.Values(byJob), func(a, b sortedRun) int {
		return cmp.Or(cmp.Compare(a.oldest, b.oldest), a.job.Compare(b.job))
	})
	return outline{from: r.from, to: r.to, rows: r.rows, runs: runs}
}

// merge is a plan: the sorted runs to copy, and the objects [from, to) of the cuts that have them.
type merge struct {
	from, to uint64
	jobs     map[fragment.Job]bool
	bytes    uint64
}

// placedRun is a sorted run, and the position of its cut.
type placedRun struct {
	sortedRun
	cut int
}

// planMerge returns the merge that is due and begins at the oldest sorted run. cuts are in order, and may have gaps.
// final says that no later sorted run is waited for.
func planMerge(cuts []outline, final bool) (merge, bool) {
	growth := Limits.Growth
	if final {
		growth = finalGrowth
	}
	var runs []placedRun
	for i, c := range cuts {
		for _, s := range c.runs {
			runs = append(runs, placedRun{s, i})
		}
	}
	for ; len(runs) >= Limits.Runs; runs = runs[1:] {
		n := mergeLength(cuts, runs, growth)
		if n < Limits.Runs {
			continue
		}
		m := merge{from: cuts[runs[0].cut].from, to: cuts[runs[n-1].cut].to, jobs: make(map[fragment.Job]bool)}
		for _, s := range runs[:n] {
			m.jobs[s.job] = true
			m.bytes += s.bytes
		}
		return m, true
	}
	return merge{}, false
}

// mergeLength returns how many sorted runs from the first on are worth a merge; 0 if none are. If the next one does not
// fit, waiting gains nothing, and half the growth is enough.
func mergeLength(cuts []outline, runs []placedRun, growth uint64) (length int) {
	var total, largest uint64
	cut := runs[0].cut
	rows := cuts[cut].rows
	for i, s := range runs {
		for ; cut < s.cut; cut++ {
			if cuts[cut].to != cuts[cut+1].from {
				return length
			}
			rows += cuts[cut+1].rows
		}
		if s.bytes >= finalBytes {
			return length
		}
		if total+s.bytes > mergeBytesMax || rows > Limits.MergeRows {
			if total >= max(growth/2, finalGrowth)*largest {
				return i
			}
			return length
		}
		total += s.bytes
		largest = max(largest, s.bytes)
		if total >= growth*largest {
			length = i + 1
		}
	}
	return length
}
