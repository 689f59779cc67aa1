package export

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/filter"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// A file ends at a match, and begins behind the file before it. So the entries after the last
// match are in no file's name, and the next run scans those again that the log still has.

// FilterCounts says what became of the entries that a run has scanned.
type FilterCounts struct {
	Scanned      uint64 `json:"scanned"`
	Matched      uint64 `json:"matched"`
	MissingField uint64 `json:"missing_field"`
	NotJSON      uint64 `json:"not_json"`
	Failed       uint64 `json:"failed"`
}

func filterCounts(f *filter.Filter) *FilterCounts {
	if f == nil {
		return nil
	}
	c := f.Counts()
	return &FilterCounts{c.Scanned, c.Matched, c.MissingField, c.NotJSON, c.Failed}
}

// unmatched is the newest run of consecutive LSNs whose entries do not match, or were cleaned.
type unmatched struct {
	Range
	last time.Time // of the entry before To
}

func (u *unmatched) extend(r Range, last time.Time) {
	if u.To != r.From {
		u.From = r.From
	}
	u.To, u.last = r.To, last
}

// passCleaned notes the LSNs that a read has passed without an entry or an error. The undecided ones get into no
// file's name, so a later run reads them again.
func (x *Exporter) passCleaned(r Range) {
	if r.empty() {
		return
	}
	x.metCleaned = true
	for _, decided := range ranges(x.cfg.Source.Undecided()).missing(r) {
		x.unmatched.extend(decided, time.Time{})
	}
	x.progress.Left -= min(x.progress.Left, uint64(r.To-r.From))
}

func matches(f *filter.Filter, e wpd.Entry) (bool, error) {
	return f.Match(api.Match{Entry: fragment.Entry{Headers: e.Headers, Data: e.Data}, LSN: e.LSN, Time: fragment.Micros(e.Time.UnixMicro())})
}

// match reports whether an entry belongs in the export.
func (x *Exporter) match(e wpd.Entry) (bool, error) {
	if largevalue.IsChunk(e.Headers) {
		x.unmatched.extend(Range{e.LSN, e.LSN + 1}, e.Time)
		return false, nil
	}
	if x.cfg.Filter == nil {
		return true, nil
	}
	x.filtering.Lock()
	matched, err := matches(x.cfg.Filter, e)
	x.filtering.Unlock()
	if err == nil && !matched {
		x.unmatched.extend(Range{e.LSN, e.LSN + 1}, e.Time)
	}
	return matched, err
}

// unscanned returns a gap without the entries at its start that an earlier pass has found not to
// match. It first compares the last of them, because a recovery gives LSNs to other entries.
func (x *Exporter) unscanned(ctx context.Context, gap Range) Range {
	u := x.unmatched
	if gap.From < u.From || gap.From >= u.To || u.To > gap.To {
		return gap
	}
	for e, err := range x.cfg.Source.Read(ctx, Range{u.To - 1, u.To}) {
		if _, trimmed := errors.AsType[*wpd.TrimmedError](err); trimmed || err == nil && e.Time.Equal(u.last) {
			x.progress.Left -= min(x.progress.Left, uint64(u.To-gap.From))
			return Range{u.To, gap.To}
		}
	}
	return gap // whose read meets the error too
}

// warnOfFilter tells once in a run of each likely mistake in the expression.
func (w *warner) warnOfFilter(f *filter.Filter) {
	if f == nil {
		return
	}
	for _, warning := range f.Warnings() {
		w.once(warning, errors.New(warning))
	}
}

// sampled is the log as inference sees it.
func (x *Exporter) sampled(bounds Range) span {
	s := span{log: x.cfg.Source, Range: Range{max(bounds.From, x.cfg.From), bounds.To}}
	if x.cfg.Filter != nil {
		s.log = firstMatches{s.log, x.cfg.Filter.Source()}
		s.filtered = true
	}
	return s
}

// firstMatches is a Source that yields only the first matches of a range. They are not counted.
type firstMatches struct {
	Source
	where string
}

func (s firstMatches) Read(ctx context.Context, r Range) iter.Seq2[wpd.Entry, error] {
	return func(yield func(wpd.Entry, error) bool) {
		f, err := filter.Compile(s.where)
		if err != nil {
			yield(wpd.Entry{}, err)
			return
		}
		for e, err := range s.Source.Read(ctx, r) {
			matched := false
			if err == nil {
				matched, err = matches(f, e)
			}
			if (matched || err != nil) && !yield(e, err) || f.Counts().Matched == 2*sampleEntries {
				return
			}
		}
	}
}
