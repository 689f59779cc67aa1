package segment

import (
	"context"
	"slices"
	"sort"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// Changes locates the slices of all logs in the objects of a chain from some object on. It does not change when the
// chain grows.
type Changes struct {
	To      uint64              // the end of the objects that it covers
	Indexes []RowIndex          // of the cuts that have such objects, and perhaps earlier ones
	Open    []fragment.IndexLog // the rows that are in no cut, in any order; an attachment may be there twice
}

// openRows is the result of a look at the open part of a chain.
type openRows struct {
	cuts []fragment.Cut
	logs []fragment.IndexLog
	to   uint64
}

// Since returns the changes from object n on, and makes no request. v.Open must be nil, a *Writer or a *Follower.
func (r *Reader) Since(v View, n uint64) Changes {
	var open openRows
	switch o := v.Open.(type) {
	case *Writer:
		open = o.segment.since(max(n, cutsEnd(v.Cuts)))
	case *Follower:
		open = o.since(max(n, cutsEnd(v.Cuts)))
	}
	cuts := extend(v.Cuts, open.cuts)
	if v.Sealed != nil {
		cuts = v.cuts()
	}
	c := Changes{To: max(open.to, cutsEnd(cuts)), Open: open.logs}
	for i := cutAt(cuts, n); i < len(cuts); i++ {
		if cuts[i].From < cuts[i].To {
			c.Indexes = append(c.Indexes, RowIndex{reader: r, view: v, cuts: cuts[:i+1]})
		}
	}
	return c
}

func (s *openSegment) since(n uint64) openRows {
	s.mu.RLock()
	defer s.mu.RUnlock()
	open := openRows{cuts: s.cuts, to: s.fresh.to}
	if s.cutting != nil {
		open.logs = s.cutting.between(n, open.to)
	}
	open.logs = append(open.logs, s.fresh.between(n, open.to)...)
	return open
}

// since ends before a lost object, because only a later cut or the seal says which entries it had.
func (f *Follower) since(n uint64) openRows {
	f.mu.RLock()
	defer f.mu.RUnlock()
	open := openRows{cuts: f.have.cuts, to: f.have.next()}
	for _, lost := range f.have.found.lost {
		if lost.N >= max(n, cutsEnd(open.cuts)) {
			open.to = min(open.to, lost.N)
		}
	}
	open.logs = f.have.found.tally.between(n, open.to)
	return open
}

// recentRowsMin is how many of its newest rows a tally lists at least.
const recentRowsMin = 1024

// recentRows lists the newest rows of a tally. So a look at the last objects does not cost more for many logs.
type recentRows struct {
	rows []recentRow
	from uint64 // it has all rows of the objects from here on
}

type recentRow struct {
	stay
	n uint64
}

// add lists a row of a tally that has so many attachments.
func (r *recentRows) add(k stay, n uint64, attachments int) {
	if keep := max(recentRowsMin, attachments/8); len(r.rows) >= 2*keep {
		drop := len(r.rows) - keep
		for _, old := range r.rows[:drop] {
			r.from = max(r.from, old.n+1)
		}
		r.rows = slices.Delete(r.rows, 0, drop)
	}
	r.rows = append(r.rows, recentRow{k, n})
}

// between returns the rows of the objects [from, to). They are shared with the tally, which only appends to them.
func (t *tally) between(from, to uint64) (logs []fragment.IndexLog) {
	if from >= t.to {
		return nil
	}
	rowsOf := func(k stay) []fragment.Row {
		rows := t.rows[k]
		i := sort.Search(len(rows), func(i int) bool { return rows[i].N >= from })
		j := sort.Search(len(rows), func(j int) bool { return rows[j].N >= to })
		return rows[i:max(i, j)]
	}
	if from < t.recent.from {
		for k := range t.rows {
			if rows := rowsOf(k); len(rows) > 0 {
				logs = append(logs, fragment.IndexLog{Log: k.log, Attachment: k.attachment, Rows: rows})
			}
		}
		return logs
	}
	for _, r := range t.recent.rows {
		if r.n < from {
			continue
		}
		if rows := rowsOf(r.stay); len(rows) > 0 && rows[0].N == r.n { // once for each attachment
			logs = append(logs, fragment.IndexLog{Log: r.log, Attachment: r.attachment, Rows: rows})
		}
	}
	return logs
}

// RowIndex reads the rows of one cut, through the Reader's caches. Its errors are those of Reader.Rows.
type RowIndex struct {
	reader *Reader
	view   View
	cuts   []fragment.Cut // up to its own
}

// Compacted reports whether the cut is. It then lacks the rows of trimmed entries.
func (x RowIndex) Compacted() bool { return x.cuts[len(x.cuts)-1].Compacted() }

// From returns the first object of the cut.
func (x RowIndex) From() uint64 { return x.cuts[len(x.cuts)-1].From }

// CoveredBy reports whether some cuts of its chain reach as far as its own.
func (x RowIndex) CoveredBy(cuts []fragment.Cut) bool { return cutsEnd(x.cuts) <= cutsEnd(cuts) }

// Starts returns where each of its blocks begins, in order. An index without parts is one block.
func (x RowIndex) Starts(ctx context.Context) (starts []indexstore.Position, _ error) {
	index, err := x.reader.open(ctx, x.view, x.cuts)
	if err != nil {
		return nil, err
	}
	if index.Root == nil {
		return []indexstore.Position{{}}, nil
	}
	for _, p := range index.Root.Rows {
		for _, b := range p.Blocks {
			starts = append(starts, b.First)
		}
	}
	return starts, nil
}

// Read calls f with the blocks [from, to), and fetches adjacent ones together. If the index had to be rebuilt, f gets
// all of it instead, perhaps after some blocks.
func (x RowIndex) Read(ctx context.Context, from, to int, f func(*fragment.Index)) error {
	r := x.reader
	index, err := r.open(ctx, x.view, x.cuts)
	if err == nil && index.Root != nil {
		err = r.eachBlock(ctx, index.Root, from, to, f)
		if !errs.Damaged(err) {
			return err
		}
		index.Whole, err = r.rebuild(ctx, x.view, x.cuts, err)
	}
	if err == nil {
		f(index.Whole)
	}
	return err
}

func (r *Reader) eachBlock(ctx context.Context, root *indexstore.Root, from, to int, f func(*fragment.Index)) error {
	for _, p := range root.Rows {
		for i := max(from, 0); i < min(to, len(p.Blocks)); i++ {
			block, err := r.firstBlock(ctx, root.Epoch, p.ID, p.Blocks[i], func() []indexstore.Block {
				return p.Blocks[i:min(to, len(p.Blocks))]
			})
			if err != nil {
				return err
			}
			f(block)
		}
		from -= len(p.Blocks)
		to -= len(p.Blocks)
	}
	return nil
}
