package compaction

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// surveyedRun is what a merge may still change of a run's forecast. Merges are known only when the whole chain is.
type surveyedRun struct {
	outline
	packs     []surveyedPack // that stay, unless they are merged
	indexes   []fragment.Cut
	roots     []*indexstore.Root
	rewritten bool // its indexes are
	fresh     bool // its cuts are not compacted yet
}

type surveyedPack struct {
	job fragment.Job
	Forecast
}

// futureJob names a job that has not begun, by the first object of its cuts.
func futureJob(from uint64) fragment.Job {
	return fragment.Job{Incarnation: math.MaxUint64, Index: from}
}

// outlineAfterJob returns the outline that a run has once the objects that are marked as copied are.
func outlineAfterJob(r *run) outline {
	after := outlineOf(r, func(o *object) bool { return !o.copied && o.mergeable() })
	written := sortedRun{job: futureJob(r.from), oldest: math.MaxInt64}
	now := fragment.Micros(time.Now().UnixMicro())
	for _, s := range r.stays {
		var bytes uint64
		lasting := false
		for _, row := range s.rows {
			if !row.Lost && r.objects[row.Object()].copied {
				bytes += s.need.liveBytes(row)
				lasting = lasting || s.need.lasting(row, now)
				written.oldest = min(written.oldest, row.TimeMin)
			}
		}
		if lasting && bytes < sliceBytesMin {
			written.bytes += bytes
		}
	}
	if !r.compacted {
		after.rows = len(r.stays)
	}
	if written.bytes > 0 {
		after.runs = append(after.runs, written)
		slices.SortStableFunc(after.runs, func(a, b sortedRun) int { return cmp.Compare(a.oldest, b.oldest) })
	}
	return after
}

// visitMerges reports the packs and indexes of the surveyed runs.
func (c *chainSurvey) visitMerges() error {
	slices.SortFunc(c.surveyed, func(a, b surveyedRun) int { return cmp.Compare(a.from, b.from) })
	merged := c.forecastMerges()
	for _, s := range c.surveyed {
		for _, p := range s.packs {
			if merged[p.job] {
				p.Fate = CopiedSmall
			}
			if err := c.Visit(p.Forecast); err != nil {
				return err
			}
		}
		c.noteRoots(s.roots, s.rewritten)
		if err := c.visitIndexes(s.indexes, s.rewritten); err != nil {
			return err
		}
	}
	return nil
}

// forecastMerges returns the sorted runs that an eager pass would merge, and marks their runs as rewritten.
func (c *chainSurvey) forecastMerges() map[fragment.Job]bool {
	if !c.Merges {
		return nil
	}
	merged := make(map[fragment.Job]bool)
	cuts := c.outlines()
	for {
		m, due := planMerge(cuts, true)
		if !due {
			return merged
		}
		maps.Copy(merged, m.jobs)
		for i := range c.surveyed {
			s := &c.surveyed[i]
			s.rewritten = s.rewritten || m.from <= s.from && s.to <= m.to
		}
		collapse(cuts, m)
	}
}

// outlines returns those of the surveyed runs. A survey takes the fragments that are in no cut yet as a run of their
// own, but a job takes them together with the cuts before them.
func (c *chainSurvey) outlines() (cuts []outline) {
	for i, s := range c.surveyed {
		continues := i > 0 && s.fresh && c.surveyed[i-1].fresh && c.surveyed[i-1].to == s.from
		if !continues || cuts[len(cuts)-1].rows+s.rows > runRowsMax {
			cuts = append(cuts, s.outline)
			continue
		}
		last := &cuts[len(cuts)-1]
		last.to = s.to
		last.rows += s.rows
		for _, written := range s.runs { // at most one
			if len(last.runs) == 0 {
				last.runs = append(last.runs, sortedRun{job: written.job, oldest: written.oldest})
			}
			last.runs[0].bytes += written.bytes
		}
	}
	return cuts
}

// collapse replaces the sorted runs of a merge with its result, which keeps the name of the first.
func collapse(cuts []outline, m merge) {
	placed := false
	for i := range cuts {
		var left []sortedRun
		for _, s := range cuts[i].runs {
			switch {
			case !m.jobs[s.job]:
				left = append(left, s)
			case !placed:
				placed = true
				s.bytes = m.bytes
				left = append(left, s)
			}
		}
		cuts[i].runs = left
	}
}
