package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
)

// A log gains about two extents with each restart of the cluster, so they are most of an old
// cluster's metadata. A State packs all but the last two of each log into runs, which take a fifth
// of the memory.

// unpackedExtents is how many extents always stay in Log.Extents. Commands change no others,
// except by a trim.
const unpackedExtents = 2

// Unpacked returns the log with all its extents in Extents: l itself, or a copy.
func (l *Log) Unpacked() *Log {
	if len(l.packed) == 0 {
		return l
	}
	copied := *l
	copied.Extents = l.AllExtents()
	copied.packed = nil
	return &copied
}

// AllExtents returns all of the log's extents. The caller must not change them.
func (l *Log) AllExtents() []Extent {
	if len(l.packed) == 0 {
		return l.Extents
	}
	return l.appendExtents(make([]Extent, 0, len(l.packed)*runLength+len(l.Extents)))
}

func (l *Log) appendExtents(dst []Extent) []Extent {
	for _, run := range l.packed {
		dst = run.unpack(dst, runLength)
	}
	return append(dst, l.Extents...)
}

// ExtentAt returns the last extent that begins at lsn or before it.
func (l *Log) ExtentAt(lsn fragment.LSN) (Extent, bool) {
	return l.lastBefore(func(x Extent) bool { return x.First > lsn })
}

func (l *Log) hasAttachment(a fragment.Attachment) bool {
	x, ok := l.lastBefore(func(x Extent) bool { return x.Attachment > a })
	return ok && x.Attachment == a
}

// lastBefore returns the last extent that is not beyond some point. It unpacks at most one run.
func (l *Log) lastBefore(beyond func(Extent) bool) (Extent, bool) {
	extents := l.Extents
	if len(extents) == 0 || beyond(extents[0]) {
		i := l.packed.search(beyond)
		if i == 0 {
			return Extent{}, false
		}
		extents = l.packed[i-1].unpack(make([]Extent, 0, runLength), runLength)
	}
	i := sort.Search(len(extents), func(i int) bool { return beyond(extents[i]) })
	return extents[i-1], true
}

// pack moves the extents that no longer change into runs. l must be a new record.
func (l *Log) pack() {
	closed := len(l.Extents) - unpackedExtents
	if closed <= 0 {
		return
	}
	l.packed = l.packed.with(l.Extents[:closed])
	l.Extents = slices.Clone(l.Extents[closed:])
}

// dropTrimmed drops the extents that lie wholly below First, except for the last two: the last one
// may turn out blank, and then the chain of the one before holds where the producers stand. l must
// be a new record.
func (l *Log) dropTrimmed() {
	l.packed = l.packed.from(l.First)
	for len(l.packed) == 0 && len(l.Extents) > unpackedExtents && l.Extents[0].End <= l.First {
		l.Extents = l.Extents[1:]
	}
}

// extentRuns are consecutive extents that have an end. They are never changed in place.
type extentRuns []extentRun

// search returns the first run that begins beyond some point.
func (runs extentRuns) search(beyond func(Extent) bool) int {
	return sort.Search(len(runs), func(i int) bool {
		var first [1]Extent
		return beyond(runs[i].unpack(first[:0], 1)[0])
	})
}

// with returns the runs with more extents at their end.
func (runs extentRuns) with(added []Extent) extentRuns {
	if last := len(runs) - 1; last >= 0 {
		refilled := runs[last].unpack(make([]Extent, 0, runLength+1), runLength)
		added = append(refilled, added...)
		runs = runs[:last]
	}
	next := make(extentRuns, 0, len(runs)+(len(added)+runLength-1)/runLength)
	next = append(next, runs...)
	for some := range slices.Chunk(added, runLength) {
		next = append(next, packExtents(some))
	}
	return next
}

// from returns the runs without the extents that end at lsn or before it.
func (runs extentRuns) from(lsn fragment.LSN) extentRuns {
	i := runs.search(func(x Extent) bool { return x.End > lsn })
	if i == 0 {
		return runs
	}
	split := runs[i-1].unpack(make([]Extent, 0, runLength), runLength)
	split = slices.DeleteFunc(split, func(x Extent) bool { return x.End <= lsn })
	if len(split) == 0 {
		return slices.Concat(runs[i:])
	}
	return slices.Concat(extentRuns{packExtents(split)}, runs[i:])
}

// attachmentSet is a sparse bitmap. Attachments are given out in sequence, so it is dense.
type attachmentSet map[fragment.Attachment]uint64

func (set attachmentSet) has(a fragment.Attachment) bool { return set[a/64]&(1<<(a%64)) != 0 }

func (set attachmentSet) add(a fragment.Attachment) { set[a/64] |= 1 << (a % 64) }

func (set attachmentSet) remove(a fragment.Attachment) {
	set[a/64] &^= 1 << (a % 64)
	if set[a/64] == 0 {
		delete(set, a/64)
	}
}

// takenAttachment returns the error for a second extent under an attachment. It looks at every log.
func (s *State) takenAttachment(a fragment.Attachment) error {
	var first fragment.LogID
	for l := range ascend(s.logs) {
		if slices.ContainsFunc(l.AllExtents(), func(x Extent) bool { return x.Attachment == a }) {
			first = cmp.Or(first, l.ID)
		}
	}
	return fmt.Errorf("attachment %d is also one of log %d", a, first)
}
