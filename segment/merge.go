package segment

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment/indexstore"
)

// A chain that lives for a year has a hundred thousand cuts, and every node would keep each of them in its metadata. So
// the writer repeatedly merges consecutive cuts into one. The number that remains grows with the bytes of the indexes,
// and with the logarithm of the number of cuts made.
//
// A merge drops only the states of the logs at its inner boundaries. The merged index has all rows of its inputs and
// the states at their end, so every LSN is read from the same fragment as before. No fragment changes. The merge does
// not delete the replaced index objects, because a reader may be about to fetch them.
//
// The last cut is never merged. A seal's index builds on the states at the end of that cut. If the cut's index is lost,
// every sealer must rebuild identical states from the objects in its range.
const (
	// mergeRun cuts of one rank are merged into one of the next.
	mergeRun = 16
	// mergeBytesDefault is the default of Options.MergeBytes. A merge and a compaction read all rows of an index, and
	// so does a reader unless the index is split. So it should be no larger than a fragment.
	mergeBytesDefault = 2 << 20
	// mergeRead bounds the total size of the indexes that a merge reads, as a multiple of MergeBytes. They are all in
	// memory at once, at about four times their encoded size.
	mergeRead = 4
	// rankFull is the rank of a cut that is not merged any further.
	rankFull = 255
	// rankNext asks replace for one rank more than the replaced cuts have.
	rankNext = 0
)

// mergeCuts merges cuts until none can be merged. Nothing waits for it. If it fails, it runs again after the next cut.
func (w *Writer) mergeCuts(ctx context.Context) {
	if w.opts.Merge == nil || !w.merging.TryLock() {
		return
	}
	defer w.merging.Unlock()
	for ctx.Err() == nil {
		cuts, i, j := w.segment.mergeable()
		if i == j {
			return
		}
		err := w.merge(ctx, cuts, i, j)
		switch {
		case err == nil:
			continue
		case errors.Is(err, ErrStale):
			w.segment.full(cuts[i:j]) // compaction takes these
			continue
		case errs.Damaged(err):
			// A merge would make a loss permanent. If the objects were collected, it is no loss.
			w.opts.Logger.Debug("cuts are not merged", "chain", w.chain.Epoch, "from", cuts[i].From, "to", cuts[j-1].To, "err", err)
			w.segment.full(cuts[i : i+1])
			continue
		case ctx.Err() == nil:
			w.opts.Metrics.mergeErrors.Inc()
			w.opts.Logger.Warn("merge cuts", "chain", w.chain.Epoch, "from", cuts[i].From, "to", cuts[j-1].To, "err", err)
		}
		return
	}
}

// merge replaces cuts [i, j) with one cut, or only the first of them if the index would be too large.
func (w *Writer) merge(ctx context.Context, cuts []fragment.Cut, i, j int) error {
	all, err := w.mergeInputs(ctx, cuts, i, j)
	if err != nil {
		return err
	}
	for ; len(all) > 1; all = all[:len(all)/2] {
		x := joined(all)
		if encodeIndex(w.chain, x).Size > w.opts.MergeBytes {
			continue
		}
		states := all[len(all)-1].root.StateParts()
		_, o, err := indexWriter(w.store, w.chain).WriteRows(ctx, x, states)
		if err != nil {
			return err
		}
		ref, err := createIndex(ctx, w.store, x, o)
		if err != nil {
			return err
		}
		c := fragment.Cut{From: x.From, To: x.To, Index: ref}
		if err := w.opts.Merge(ctx, c); err != nil {
			return fmt.Errorf("commit: %w", err)
		}
		w.opts.Metrics.merges.Inc()
		rank := uint8(rankFull)
		if len(all) == mergeRun {
			rank = rankNext
		}
		w.segment.replace(c, rank)
		return nil
	}
	w.segment.full(cuts[i : i+1])
	return nil
}

// mergeInputs returns the indexes of cuts [i, j) without their state parts, or of as many as mergeRead allows.
func (w *Writer) mergeInputs(ctx context.Context, cuts []fragment.Cut, i, j int) (all []loadedIndex, err error) {
	left := mergeRead * w.opts.MergeBytes
	for k := i; k < j; k++ {
		left -= int(cuts[k].Index.Size)
		if left < 0 {
			break
		}
		x, err := w.committedIndex(ctx, cuts[:k+1])
		if err != nil {
			return nil, err
		}
		all = append(all, x)
		if x.root != nil {
			left -= indexstore.Size(x.root.Rows)
		}
	}
	return all, nil
}

// committedIndex is the index of the last of cuts, without its state parts.
func (w *Writer) committedIndex(ctx context.Context, cuts []fragment.Cut) (loadedIndex, error) {
	if c := w.opts.Cache; c != nil {
		if x, _ := c.index(cacheKey{index: cuts[len(cuts)-1].Index.Key}); x.Whole != nil {
			return loadedIndex{Index: x.Whole}, nil
		}
	}
	return loadComplete(ctx, w.store, w.chain, cuts, indexstore.Index.ReadRows)
}

// joined returns the index of a run of consecutive cuts.
func joined(run []loadedIndex) *fragment.Index {
	first, last := run[0], run[len(run)-1]
	t := newTally(first.From)
	for _, x := range run {
		t.addRows(x.Index, 0)
	}
	x := t.index()
	x.To, x.States = last.To, last.States
	return x
}

// mergeable returns the committed cuts, and which of them are next to be merged:
// [i, j), empty if none are.
func (s *openSegment) mergeable() (cuts []fragment.Cut, i, j int) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	i, j = nextRun(s.ranks)
	return s.cuts, i, j
}

// nextRun finds the latest run of at least mergeRun cuts of one rank other than rankFull, and returns its oldest
// mergeRun cuts. The very last cut is excluded. Apart from rankFull, ranks never rise along the list.
func nextRun(ranks []uint8) (i, j int) {
	for j = len(ranks) - 1; j > 0; j = i {
		for i = j - 1; i > 0 && ranks[i-1] == ranks[j-1]; {
			i--
		}
		if j-i >= mergeRun && ranks[i] != rankFull {
			return i, i + mergeRun
		}
	}
	return 0, 0
}

// Compacted tells the writer the chain's cuts as the metadata have them. The writer adopts
// the compacted ones, so that its own list stays short and it does not try to merge them.
func (w *Writer) Compacted(cuts []fragment.Cut) {
	for _, c := range cuts {
		if c.Compacted() {
			w.segment.replace(c, rankFull)
		}
	}
}

// replace substitutes c for the cuts that cover its range exactly. If there are none, a compaction has replaced them
// first. It copies the list, so readers may keep using the old one.
func (s *openSegment) replace(c fragment.Cut, rank uint8) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, j := cutAt(s.cuts, c.From), cutAt(s.cuts, c.To)
	if i >= j || s.cuts[i] == c || s.cuts[i].From != c.From || s.cuts[j-1].To != c.To ||
		!c.Compacted() && slices.ContainsFunc(s.cuts[i:j], fragment.Cut.Compacted) {
		return
	}
	if rank == rankNext {
		rank = min(s.ranks[i], rankFull-1) + 1
	}
	s.cuts = slices.Concat(s.cuts[:i], []fragment.Cut{c}, s.cuts[j:])
	s.ranks = slices.Replace(s.ranks, i, j, rank)
}

// full excludes cuts from further merges.
func (s *openSegment) full(cuts []fragment.Cut) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range cuts {
		s.ranks[cutAt(s.cuts, c.From)] = rankFull
	}
}
