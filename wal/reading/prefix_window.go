package reading

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sort"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/indexstore"
	"github.com/wpd-io/wpd/wal/chains"
	"github.com/wpd-io/wpd/wal/metadata"
)

// A scan merges the indexes in windows of keys, so that it holds only a part of their rows.

const (
	// A window has about one block of each index, within these bounds. It has fewer if memory is short.
	windowBlocksMin, windowBlocksMax = 48, 256
	// blockRuns is about how many runs a block has at most.
	blockRuns = 600
	// indexReadsMax bounds the indexes, and the directories of packs, that a scan reads at a time.
	indexReadsMax = 64
)

// rowKey orders the rows of all chains: by log, and then by LSN. A row has the key of its last LSN, and a span of dropped
// entries that of its first.
type rowKey = indexstore.Position

var lastKey = rowKey{Log: math.MaxUint64}

// foundRun is consecutive entries of a log that lie between a scan's points. With a nil chain it only says that the log
// must be visited.
type foundRun struct {
	key   rowKey // of its first row
	chain *scannedChain
	rows  []fragment.Row // shared with an index; none if the entries were dropped
	// first and last are the entries of its first and its last row, as far as they may lie between the points.
	first, last fragment.Span
}

// startsEarly reports whether the run may begin with entries from before the scan's first point.
func (r *foundRun) startsEarly() bool { return r.first.Origin.First < r.chain.from }

// endsLate reports whether the run may end with entries from after the scan's second point.
func (r *foundRun) endsLate() bool { return r.last.Origin.Last >= r.chain.to }

// cut splits off the first n rows, which must leave some.
func (r *foundRun) cut(n int) foundRun {
	// For a row without an origin, the bounds at the ends of the run hold.
	bounds := fragment.Origin{First: r.first.Origin.First, Last: r.last.Origin.Last}
	head := *r
	head.rows = r.rows[:n]
	head.last = r.rows[n-1].Span(bounds)
	if n == 1 {
		head.last = head.first
	}
	r.rows = r.rows[n:]
	r.first = r.rows[0].Span(bounds)
	if len(r.rows) == 1 {
		r.first = r.last
	}
	r.key.LSN = r.rows[0].End() - 1
	return head
}

// rowsBefore returns how many of the rows have a lower key.
func (r *foundRun) rowsBefore(k rowKey) int {
	return sort.Search(len(r.rows), func(i int) bool {
		return rowKey{Log: r.key.Log, Attachment: r.key.Attachment, LSN: r.rows[i].End() - 1}.Compare(k) >= 0
	})
}

// wantsAny reports whether one of the logs [first, last] may be under the prefix. A chain may know newer logs than the metadata.
func (scan *prefixScan) wantsAny(first, last fragment.LogID) bool {
	i, _ := slices.BinarySearch(scan.logs, first)
	return last > scan.end.Log || i < len(scan.logs) && scan.logs[i] <= last
}

// wantsBlock is wantsAny for a block of an index.
func (scan *prefixScan) wantsBlock(x scannedIndex, i int) bool {
	end := lastKey
	if i+1 < len(x.starts) {
		end = x.starts[i+1]
	}
	return scan.wantsAny(x.starts[i].Log, end.Log)
}

func (scan *prefixScan) windowBlocks() int {
	return min(max(len(scan.indexes), windowBlocksMin), windowBlocksMax)
}

// openIndexes finds the blocks of the indexes, at whose starts windows can end.
func (scan *prefixScan) openIndexes(ctx context.Context) error {
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(indexReadsMax)
	for i := range scan.indexes {
		x := &scan.indexes[i]
		reads.Go(func() (err error) {
			x.starts, err = x.Starts(ctx)
			return err
		})
	}
	if err := reads.Wait(); err != nil {
		return chains.StoreError(err, "read the indexes of the logs under a prefix")
	}
	for _, x := range scan.indexes {
		for i, start := range x.starts {
			if i > 0 && start.Compare(scan.from) > 0 && scan.wantsBlock(x, i) {
				scan.bounds = append(scan.bounds, start)
			}
		}
	}
	slices.SortFunc(scan.bounds, rowKey.Compare)
	scan.bounds = append(scan.bounds, lastKey)
	return nil
}

// fillWindow puts the next runs into scan.runs, if it has none. It leaves none at the end.
func (st *prefixStream) fillWindow(ctx context.Context) error {
	scan := st.scan
	if scan.bounds == nil {
		resumes := st.at.Log != 0
		if err := st.loader.begin(scan, resumes, len(st.next)+len(st.tailEnds)); err != nil {
			return err
		}
		if err := scan.openIndexes(ctx); err != nil {
			return err
		}
	}
	for len(scan.runs) == 0 && scan.from != lastKey {
		i := sort.Search(len(scan.bounds), func(i int) bool { return scan.bounds[i].Compare(scan.from) > 0 })
		blocks := st.loader.nextWindow(scan.windowBlocks())
		to := scan.bounds[min(i+blocks, len(scan.bounds)-1)]
		w := &window{from: scan.from, to: to, runsMax: blocks * blockRuns}
		if err := st.s.collect(ctx, scan, w); err != nil {
			return chains.StoreError(err, "read the indexes of the logs under a prefix")
		}
		runs := w.sorted()
		st.loader.keepWindow(cap(runs))
		if err := st.s.narrowToPoints(ctx, runs); err != nil {
			return err
		}
		scan.runs, scan.from = runs, w.to
	}
	return nil
}

// collect adds all runs of a window to it.
func (s *Service) collect(ctx context.Context, scan *prefixScan, w *window) error {
	to := w.to
	for _, id := range scan.visits {
		w.add(foundRun{key: rowKey{Log: id, Attachment: math.MaxUint64}}) // after the log's rows
	}
	for _, c := range scan.chains {
		for _, l := range c.open {
			w.addRows(c, l, fragment.Origin{})
		}
	}
	var mu sync.Mutex
	endingEarly := make(map[*fragment.Index]*scannedChain)
	reads, reading := errgroup.WithContext(ctx)
	reads.SetLimit(indexReadsMax)
	for _, x := range scan.indexes {
		for _, blocks := range scan.blocksBetween(x, w.from, to) {
			reads.Go(func() error {
				return x.Read(reading, blocks.from, blocks.to, func(block *fragment.Index) {
					mu.Lock()
					defer mu.Unlock()
					scan.addBlock(w, x.chain, block)
					if block.EndsEarly {
						endingEarly[block] = x.chain
					}
				})
			})
		}
	}
	if err := reads.Wait(); err != nil {
		return err
	}
	for x, c := range endingEarly {
		for _, id := range scan.logs {
			if id < w.from.Log || id > w.to.Log {
				continue
			}
			if err := s.addRestOfExtents(ctx, w, c, x, id); unlessDeleted(err) != nil {
				return err
			}
		}
	}
	return nil
}

func (scan *prefixScan) addBlock(w *window, c *scannedChain, block *fragment.Index) {
	for _, l := range block.Logs {
		if scan.wantsAny(l.Log, l.Log) {
			w.addRows(c, l, block.Origin())
		}
	}
	for _, d := range block.Dropped {
		if c.overlaps(d.Origin) && scan.wantsAny(d.Log, d.Log) {
			w.add(foundRun{key: rowKey{Log: d.Log, Attachment: d.Attachment, LSN: d.From}, chain: c, first: d.Span, last: d.Span})
		}
	}
}

func (c *scannedChain) overlaps(o fragment.Origin) bool {
	return c.from < c.to && o.Last >= c.from && o.First < c.to
}

// blockRange is the blocks [from, to) of an index.
type blockRange struct{ from, to int }

// blocksBetween returns the wanted blocks that may have rows with the keys [from, to).
func (scan *prefixScan) blocksBetween(x scannedIndex, from, to rowKey) (ranges []blockRange) {
	after := sort.Search(len(x.starts), func(i int) bool { return x.starts[i].Compare(from) > 0 })
	for i := max(after-1, 0); i < len(x.starts) && x.starts[i].Compare(to) < 0; i++ {
		switch last := len(ranges) - 1; {
		case !scan.wantsBlock(x, i):
		case last >= 0 && ranges[last].to == i:
			ranges[last].to++
		default:
			ranges = append(ranges, blockRange{i, i + 1})
		}
	}
	return ranges
}

// window collects the runs with the keys [from, to). It lowers to if they are too many.
type window struct {
	from, to rowKey
	runsMax  int
	runs     []foundRun
}

// addRows adds the rows that may have entries between the points. cut is the origin of their index.
func (w *window) addRows(c *scannedChain, l fragment.IndexLog, cut fragment.Origin) {
	if l.Log < w.from.Log || l.Log > w.to.Log {
		return
	}
	r := foundRun{key: rowKey{Log: l.Log, Attachment: l.Attachment}, chain: c, rows: l.Rows}
	r.rows = r.rows[r.rowsBefore(w.from):]
	// Rows without an origin have that of the cut, so the origins need not ascend.
	for len(r.rows) > 0 && !c.overlaps(r.rows[0].Span(cut).Origin) {
		r.rows = r.rows[1:]
	}
	for len(r.rows) > 0 && !c.overlaps(r.rows[len(r.rows)-1].Span(cut).Origin) {
		r.rows = r.rows[:len(r.rows)-1]
	}
	if len(r.rows) == 0 {
		return
	}
	r.first = r.rows[0].Span(cut)
	r.last = r.rows[len(r.rows)-1].Span(cut)
	r.key.LSN = r.first.To - 1
	w.add(r)
}

func (w *window) add(r foundRun) {
	if r.key.Compare(w.from) < 0 || r.key.Compare(w.to) >= 0 {
		return
	}
	w.runs = append(w.runs, r)
	if len(w.runs) < 2*w.runsMax {
		return
	}
	if w.runs = w.sorted(); len(w.runs) > w.runsMax {
		w.to = w.runs[w.runsMax].key
		w.runs = w.runs[:w.runsMax]
	}
}

// sorted returns the runs in order, without their rows from w.to on. They overlap only if a row is in two indexes, as it is
// when one had to be rebuilt.
func (w *window) sorted() []foundRun {
	for i := range w.runs {
		r := &w.runs[i]
		if n := r.rowsBefore(w.to); n < len(r.rows) {
			*r = r.cut(n)
		}
	}
	slices.SortFunc(w.runs, func(a, b foundRun) int {
		if order := a.key.Compare(b.key); order != 0 {
			return order
		}
		return len(b.rows) - len(a.rows)
	})
	return slices.CompactFunc(w.runs, func(a, b foundRun) bool { return a.key == b.key })
}

// runEnd is the first or the last row of a run.
type runEnd struct {
	run     *foundRun
	row     *fragment.Row
	isFirst bool
}

// narrowToPoints finds the LSNs at which the scan's points divide rows of packs. Where a pack's directory does not tell, the
// runs keep their bounds.
func (s *Service) narrowToPoints(ctx context.Context, runs []foundRun) error {
	divided := make(map[objectKey][]runEnd)
	note := func(r *foundRun, row *fragment.Row, isFirst bool) {
		if row.Origin.First < row.Origin.Last && !row.Lost {
			key := objectKey{r.chain.view.Chain.Epoch, row.Object()}
			divided[key] = append(divided[key], runEnd{r, row, isFirst})
		}
	}
	for i := range runs {
		r := &runs[i]
		if len(r.rows) > 0 && r.startsEarly() {
			note(r, &r.rows[0], true)
		}
		if len(r.rows) > 0 && r.endsLate() {
			note(r, &r.rows[len(r.rows)-1], false)
		}
	}
	var mu sync.Mutex // the two ends of a run may be in two packs
	reads, ctx := errgroup.WithContext(ctx)
	reads.SetLimit(indexReadsMax)
	for key, ends := range divided {
		reads.Go(func() error {
			view := ends[0].run.chain.view
			steps, err := s.reader.Steps(ctx, view.Chain, ends[0].row.Object())
			switch {
			case errs.Damaged(err) && !view.Meta.SameObjects(s.meta.Note(key.epoch)):
				return fmt.Errorf("%w: chain %d has changed", metadata.ErrStale, uint64(key.epoch))
			case errs.Damaged(err):
				return s.staleIfCollected(ctx, view)
			case err != nil:
				return chains.StoreError(err, "read the directory of a pack")
			}
			mu.Lock()
			defer mu.Unlock()
			for _, end := range ends {
				end.narrow(steps[end.row.Offset])
			}
			return nil
		})
	}
	return reads.Wait()
}

// staleIfCollected tells a pack that is damaged from one that collection has deleted while this node's metadata lagged.
func (s *Service) staleIfCollected(ctx context.Context, v chains.View) error {
	if v.Fresh == nil {
		return nil
	}
	return v.Fresh(ctx)
}

// narrow limits the row's span to the fragments between the points. If it has none of those, the span is empty, and lies
// where they would be.
func (e runEnd) narrow(steps fragment.Steps) {
	c := e.run.chain
	whole := e.row.Span(fragment.Origin{})
	inside := fragment.Span{From: whole.From, To: whole.From, Origin: fragment.Origin{First: c.from, Last: c.from}}
	for s := range steps.Divide(whole) {
		switch {
		case s.Origin.Last < c.from:
			inside.From, inside.To = s.To, s.To
		case s.Origin.First >= c.to:
		case inside.From == inside.To:
			inside = s
		default:
			inside.To = s.To
			inside.Origin.Last = s.Origin.Last
		}
	}
	if e.isFirst || len(e.run.rows) == 1 {
		e.run.first = inside
	}
	if !e.isFirst || len(e.run.rows) == 1 {
		e.run.last = inside
	}
}
