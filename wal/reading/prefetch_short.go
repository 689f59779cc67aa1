package reading

import (
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/visibility"
)

// A short read, such as that of one entity's events, is over before an ordinary prefetch has grown. Its time is its
// sequential round trips. So it loads all its indexes at once, and after its first slice all the others.

const (
	// A read is short if the rest of its log has at most shortEntriesMax entries, and about shortBytesMax.
	shortEntriesMax = 1024
	shortBytesMax   = 1 << 20
	// shortExtentsMax bounds the extents whose indexes a short read loads at its start.
	shortExtentsMax = 32
)

// begin is called before the first look-up of a read of [from, end).
func (p *prefetcher) begin(from, end fragment.LSN) {
	tail, err := p.l.Tail()
	if err != nil {
		return // the look-up reports that
	}
	if p.driven || p.tailing || tail > from+shortEntriesMax {
		return
	}
	p.shortTail = tail
	if end > from+1 && p.s.cfg.CacheBytes > 0 { // without a cache, each index would be read twice
		p.s.loadIndexes(p.l, from, end)
	}
}

// isShortFrom reports whether the read is short, if its entries are like those of its next slice.
func (p *prefetcher) isShortFrom(next fragment.Row) bool {
	if p.shortTail <= next.First {
		return false
	}
	entries := uint64(p.shortTail - next.First)
	return entries*uint64(next.Length)/max(next.Count, 1) <= shortBytesMax
}

// loadIndexes starts to load the indexes of the extents that a read of [from, end) takes from their start.
// A read that begins within an extent probably needs few of its indexes.
func (s *Service) loadIndexes(l *Log, from, end fragment.LSN) {
	m, err := s.meta.Log(l.id)
	if err != nil {
		return // the look-up reports that
	}
	for range shortExtentsMax {
		x, _, found := visibility.ExtentAt(m, from)
		if !found {
			return
		}
		if first := from; first <= max(x.First, m.First) {
			s.tasks.Go(func() { s.loadExtent(x, first) })
		}
		from = x.End
		if from == 0 || from >= end {
			return
		}
	}
}

func (s *Service) loadExtent(x fragment.SharedExtent, from fragment.LSN) {
	ctx := s.tasks.Context()
	v, _, err := s.readable(ctx, x.Epoch)
	if err != nil {
		return // the look-up reports that
	}
	s.reader.LoadIndexes(ctx, v.View, segment.Stay{Log: x.Log, Attachment: x.Attachment, First: x.First}, from)
}
