package segment

import (
	"context"
	"errors"
	"time"
)

// The last cut of an open chain is never compacted, because sealers start from it. So
// entries become compactable only when another cut follows theirs. A cut needs an object:
// where no append supplies one, the writer creates an empty fragment.

// MakeCompactable puts all entries that are durable now before the chain's last cut. It
// writes nothing if they are there already. Errors: those of CutNow.
func (w *Writer) MakeCompactable(ctx context.Context) error {
	if w.opts.Commit == nil {
		return nil
	}
	goal := w.segment.to()
	if err := w.CutNow(ctx); err != nil {
		return err
	}
	if w.segment.lastCutHoldsSlicesBefore(goal) {
		if err := w.flushOne(ctx); err != nil {
			return err
		}
		if err := w.CutNow(ctx); err != nil {
			return err
		}
	}
	w.mergeCuts(ctx)
	return nil
}

// CutIdle makes the cuts that no append triggers; call it periodically. It cuts what has
// been uncut for Options.CutAge. If nothing more was written for another CutAge, it calls
// MakeCompactable. After that it writes nothing. Errors: those of CutNow.
func (w *Writer) CutIdle(ctx context.Context) error {
	s := &w.segment
	s.mu.RLock()
	recent, uncut := time.Since(s.begun) < w.opts.CutAge, s.cutting != nil || s.fresh.to > s.fresh.from
	s.mu.RUnlock()
	switch {
	case recent:
		return nil
	case !uncut:
		return w.MakeCompactable(ctx)
	}
	if err := w.CutNow(ctx); err != nil {
		return err
	}
	w.mergeCuts(ctx)
	return nil
}

// flushOne makes sure that a durable fragment follows the last cut. It does not wait for later ones: a full disk may
// have room for only that one until collection has run.
func (w *Writer) flushOne(ctx context.Context) error {
	w.mu.Lock()
	n := w.segment.from()
	if w.err == nil && w.open.n == n {
		w.forceLocked()
	}
	w.mu.Unlock()
	for {
		soon, cancel := context.WithTimeout(ctx, time.Second)
		err := w.Flush(soon)
		cancel()
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil || w.Err() != nil {
			return err
		}
		if w.segment.to() > n {
			return nil
		}
	}
}

// lastCutHoldsSlicesBefore reports whether the last cut has slices and begins before object n.
func (s *openSegment) lastCutHoldsSlicesBefore(n uint64) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.lastSlices > 0 && s.cuts[len(s.cuts)-1].From < n
}
