package topicio

import (
	"fmt"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
)

// filterStats joins what the filters of all streams report.
type filterStats struct {
	counts wpd.FilterCounts
	// A field is missing only if every stream says so. One record is enough for a mismatch of types.
	missing, mismatches []string
	judged              bool // missing is from at least one stream
}

func combine(a, b wpd.FilterCounts, f func(a, b uint64) uint64) wpd.FilterCounts {
	return wpd.FilterCounts{
		Scanned: f(a.Scanned, b.Scanned), ScannedBytes: f(a.ScannedBytes, b.ScannedBytes), Matched: f(a.Matched, b.Matched),
		MissingField: f(a.MissingField, b.MissingField), NotJSON: f(a.NotJSON, b.NotJSON), Failed: f(a.Failed, b.Failed),
	}
}

// count takes the counts and warnings of a page.
func (r *Reader) count(p *partition, pg *page) {
	s := &r.stats
	s.counts = combine(s.counts, pg.counts, func(a, b uint64) uint64 { return a + b })
	if r.q.CountOnly {
		r.left -= min(r.left, pg.counts.Matched)
	}
	var missing []string
	for _, w := range pg.warnings {
		var lsn uint64
		what, where, _ := strings.Cut(w, " at LSN ")
		if _, err := fmt.Sscan(where, &lsn); err != nil {
			missing = append(missing, w)
		} else if !slices.ContainsFunc(s.mismatches, func(m string) bool { return strings.HasPrefix(m, what) }) {
			_, rest, _ := strings.Cut(where, " ")
			s.mismatches = append(s.mismatches, fmt.Sprintf("%s at offset %d of partition %d %s", what, lsn-1, p.Partition, rest))
		}
	}
	switch {
	case pg.counts.Scanned == pg.counts.NotJSON:
	case s.judged:
		s.missing = slices.DeleteFunc(s.missing, func(w string) bool { return !slices.Contains(missing, w) })
	default:
		s.missing, s.judged = missing, true
	}
}

// Counts is wpd.Reader.Counts for all partitions. It includes what was read ahead.
func (r *Reader) Counts() wpd.FilterCounts {
	c := r.stats.counts
	if r.q.CountOnly && r.left == 0 {
		c.Matched = r.q.Limit
	}
	return c
}

// Warnings is wpd.Reader.Warnings for all partitions.
func (r *Reader) Warnings() []string { return slices.Concat(r.stats.mismatches, r.stats.missing) }
