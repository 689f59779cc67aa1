package kafka

import (
	"slices"
	"sort"
	"sync"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// learnedMax bounds the learned spans of all logs. They then take about 2 MiB.
	learnedMax = 1 << 15
	// A learned span grows up to about so many bytes or chunks. A search that has a hit in it reads it again.
	spanBytes  = 8 << 20
	spanChunks = 16
)

// learnedBounds has the bounds that searches have found by reading. An entry never changes and the
// id of a log is never used again, so they stay true, though cleaning may leave them too high.
// Safe for concurrent use; the zero value is ready.
type learnedBounds struct {
	mu    sync.Mutex
	logs  map[fragment.LogID][]learnedSpan // in order, without overlap
	count int
}

type learnedSpan struct {
	from, to      fragment.LSN
	bound         fragment.TimeBound
	bytes, chunks int
}

func (s *learnedSpan) join(next learnedSpan) {
	s.to = next.to
	s.bound = s.bound.Join(next.bound)
	s.bytes += next.bytes
	s.chunks += next.chunks
}

// spanAt returns the place of the first span that ends after lsn.
func spanAt(spans []learnedSpan, lsn fragment.LSN) int {
	return sort.Search(len(spans), func(i int) bool { return spans[i].to > lsn })
}

// next returns the first part of [from, to): a learned span, or all entries before the next one.
func (l *learnedBounds) next(log fragment.LogID, from, to fragment.LSN) timeSpan {
	l.mu.Lock()
	defer l.mu.Unlock()
	spans := l.logs[log]
	switch i := spanAt(spans, from); {
	case i == len(spans):
		return timeSpan{from: from, to: to}
	case spans[i].from > from:
		return timeSpan{from: from, to: min(to, spans[i].from)}
	default:
		return timeSpan{from: from, to: min(to, spans[i].to), bound: spans[i].bound, trimmed: spans[i].from < from}
	}
}

// add remembers the bound of a chunk, unless another search was faster.
func (l *learnedBounds) add(log fragment.LogID, c api.Chunk, bound fragment.TimeBound) {
	next := learnedSpan{from: c.From, to: c.To, bound: bound, chunks: 1}
	for _, b := range c.Batches {
		next.bytes += b.Len()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	spans := l.logs[log]
	switch i := spanAt(spans, next.from); {
	case i < len(spans) && spans[i].from < next.to:
	case i > 0 && spans[i-1].to == next.from && spans[i-1].bytes < spanBytes && spans[i-1].chunks < spanChunks:
		spans[i-1].join(next)
	default:
		if l.logs == nil {
			l.logs = make(map[fragment.LogID][]learnedSpan)
		}
		l.logs[log] = slices.Insert(spans, i, next)
		l.count++
		if l.count > learnedMax {
			l.shrink()
		}
	}
}

// shrink joins neighbours in pairs, so that a search of any length keeps its progress. If few
// spans have a neighbour, it forgets all.
func (l *learnedBounds) shrink() {
	l.count = 0
	for log, spans := range l.logs {
		var fewer []learnedSpan
		for i := 0; i < len(spans); i++ {
			s := spans[i]
			if i+1 < len(spans) && spans[i+1].from == s.to {
				i++
				s.join(spans[i])
			}
			fewer = append(fewer, s)
		}
		l.logs[log], l.count = fewer, l.count+len(fewer)
	}
	if l.count > learnedMax/4*3 {
		l.logs, l.count = nil, 0
	}
}
