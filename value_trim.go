package wpd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
)

// valueSpans remembers where the large values of an exclusive writer lie, so that its own trims do not
// cut through one. A snapshot's boundary may lie between the chunks of a value that it does not include.
// Each new value drops the spans that are trimmed, so their number follows the log's content.
// Safe for concurrent use.
type valueSpans struct {
	mu    sync.Mutex
	spans []*valueSpan // in the order in which the appends began
}

// valueSpan is guarded by valueSpans.mu. A span with final 0 covers nothing.
type valueSpan struct {
	first LSN // of the first chunk, or lower while the append goes on
	final LSN // of the final entry; the highest LSN while the append goes on
}

// begin adds the span of a value whose chunks are about to be appended to a log.
func (s *valueSpans) begin(log LogInfo) *valueSpan {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.spans) > 0 && s.spans[0].final < log.First {
		s.spans[0] = nil
		s.spans = s.spans[1:]
	}
	span := &valueSpan{first: log.Tail, final: math.MaxUint64}
	s.spans = append(s.spans, span)
	return span
}

// end gives a span its LSNs; final is 0 if the value is not stored. span may be nil.
func (s *valueSpans) end(span *valueSpan, first, final LSN) {
	if span == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	span.first, span.final = first, final
}

// trimPoint returns the highest LSN up to before at which a trim leaves each value whole or drops it.
func (s *valueSpans) trimPoint(before LSN) LSN {
	s.mu.Lock()
	defer s.mu.Unlock()
	latestFirst := slices.SortedFunc(slices.Values(s.spans), func(a, b *valueSpan) int { return cmp.Compare(b.first, a.first) })
	for _, span := range latestFirst {
		if span.first < before && before <= span.final {
			before = span.first
		}
	}
	return before
}

// mayBeCut reports whether the trim of a snapshot could cut through a value. With several kept
// snapshots, that trim is at an earlier boundary.
func (s *valueSpans) mayBeCut(at Boundary, o SnapshotOptions) bool {
	if o.Keep <= 1 {
		return s.trimPoint(at.next) != at.next
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.spans, func(span *valueSpan) bool { return span.first < at.next && span.final != 0 })
}

// saveSnapshotThenTrim is SaveSnapshot with Trim in two steps, because the service trims exactly at a boundary.
func (w *Writer) saveSnapshotThenTrim(ctx context.Context, g Generation, at Boundary, data io.Reader, o SnapshotOptions) (SnapshotInfo, error) {
	o.Trim = false
	info, err := w.handle.saveSnapshot(ctx, g, at, data, o)
	if err != nil {
		return info, err
	}
	if err := w.trimToOldestSnapshot(ctx, info.Next); err != nil {
		return info, fmt.Errorf("%w: the snapshot of log %q is saved, but the trim has failed: %w", ErrUncertain, w.handle.name, err)
	}
	return info, nil
}

func (w *Writer) trimToOldestSnapshot(ctx context.Context, before LSN) error {
	kept, err := w.handle.Snapshots(ctx)
	if err != nil {
		return err
	}
	for _, snapshot := range kept {
		before = min(before, snapshot.Next)
	}
	err = w.Trim(ctx, before)
	if held, ok := errors.AsType[*HeldError](err); ok {
		return w.Trim(ctx, held.Hold.From)
	}
	return err
}
