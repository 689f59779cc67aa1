package wpd

import (
	"cmp"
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
