package reading

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

// A read that asks for a few entries of a large slice fetches only their batches. A caller that goes through a log page by
// page would then make many more requests than a replay. So a page that continues a recent one takes whole slices.

// page is the LSNs [from, to) that a read with a bound is expected to take. It may go on beyond them, because its limit
// does not count markers and aborted entries.
type page struct{ from, to fragment.LSN }

// pageOf returns the page of a request that begins at start, or the zero page if it has no bound or no entries.
func pageOf(r api.ReadRequest, start, tail fragment.LSN) page {
	// The end of a backward read's window is no bound: more windows follow.
	bounded := r.Limit != 0 || r.From == api.FromLast || r.To != 0 && !r.Eager
	to := tail
	if r.To != 0 {
		to = min(to, r.To)
	}
	if !bounded || to <= start {
		return page{}
	}
	if r.Limit != 0 && r.Limit < uint64(to-start) {
		to = start + fragment.LSN(r.Limit)
	}
	return page{from: start, to: to}
}

// continues reports whether p lies after or before an earlier page, with less than its own length between them.
func (p page) continues(earlier page) bool {
	length := p.to - p.from
	follows := p.from >= earlier.to && p.from-earlier.to < length
	precedes := p.to <= earlier.from && earlier.from-p.to < length
	return earlier != page{} && (follows || precedes)
}

// recentPages has the last page of each of a log's recent callers.
type recentPages struct {
	pages [16]page
	next  int // the place of the next new caller
}

// notePage adds a page to the log's recent ones, and reports whether it continues one of them.
func (l *Log) notePage(p page) (continues bool) {
	if p == (page{}) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.pages == nil {
		l.pages = new(recentPages)
	}
	recent := l.pages
	for i, earlier := range recent.pages {
		if p.continues(earlier) {
			recent.pages[i] = p
			return true
		}
	}
	recent.pages[recent.next] = p
	recent.next = (recent.next + 1) % len(recent.pages)
	return false
}

// wantsLittleOf reports whether the reader's page is at most half of a large slice that has several batches.
func (p *prefetcher) wantsLittleOf(w *want) bool {
	if w.row.First >= p.page.to || p.driven || w.row.Lost || w.length < segment.PartedBytesMin {
		return false
	}
	row := w.stored()
	// Batches seldom have the same time. For a single one, the directory would cost a round trip and save nothing.
	oneBatch := row.TimeMin == row.TimeMax && row.Count <= fragment.BatchEntriesMax && row.Length <= fragment.BatchBytesTarget
	return !oneBatch && uint64(p.page.to-p.page.from) <= row.Count/2
}

// fetchesPartOf reports whether the reader is going to fetch only a part of w, which must then not be prefetched.
func (p *prefetcher) fetchesPartOf(w *want) bool { return !p.paging && p.wantsLittleOf(w) }

// part returns the batches of w, the first of the queue, from lsn to the end of the page. It returns nil if the reader
// should take the whole slice.
func (p *prefetcher) part(ctx context.Context, w *want, lsn fragment.LSN) (*fetch, error) {
	if lsn >= p.page.to || !p.wantsLittleOf(w) || p.sweep.loadOf(w) != nil || p.isCached(w) {
		return nil, nil
	}
	at := w.at
	to := min(p.page.to, w.row.End())
	part := p.s.cfg.Cache.Part(w.epoch(), at.attachment, w.stored(), lsn, to)
	if part.Batches == nil && !p.paging {
		var err error
		if part, err = p.fetchPart(ctx, w, lsn, to); err != nil {
			return nil, err
		}
	}
	if part.Batches == nil {
		return nil, nil
	}
	row := part.Row
	row.Count = uint64(min(row.End(), w.row.End()) - row.First) // a fork may end inside the part
	return &fetch{row: row, slice: at.forFork(segment.Slice{Batches: part.Batches}), from: w.origin()}, nil
}

// fetchPart reads the batches of w that hold [from, to). If the node's readers lack the memory, it returns the zero Part:
// the request for the whole slice then waits for its turn.
func (p *prefetcher) fetchPart(ctx context.Context, w *want, from, to fragment.LSN) (part segment.Part, err error) {
	if err := p.memory.AwaitFetch(ctx, int(w.length)); err != nil {
		return segment.Part{}, err
	}
	row := w.stored()
	likelyBytes := min(bytesBefore(row, to)-bytesBefore(row, from)+fragment.BatchBytesTarget, int64(row.Length))
	if !p.reservePart(likelyBytes) {
		return segment.Part{}, nil
	}
	part, err = p.s.reader.InFlow(p.flow).Part(ctx, w.at.view.Chain, w.at.attachment, row, from, to)
	if part.Batches == nil || !p.memory.Borrows() { // as in advance
		p.sweep.mu.Lock()
		p.releasePartLocked()
		p.sweep.mu.Unlock()
	}
	switch {
	case err == nil:
		return part, nil
	case ctx.Err() != nil:
		return segment.Part{}, ctx.Err()
	}
	return segment.Part{}, chains.StoreError(err, "read log %d at LSN %d", p.l.id, from)
}

// reservePart counts a part of the queue's first slice as in use, at the longest until that slice leaves the queue. It
// reports whether there was room.
func (p *prefetcher) reservePart(bytes int64) bool {
	p.sweep.mu.Lock()
	defer p.sweep.mu.Unlock()
	p.releasePartLocked()
	if bytes > p.sweep.free() {
		return false
	}
	p.partBytes = bytes
	p.sweep.inUse += bytes
	return true
}

func (p *prefetcher) releasePartLocked() {
	p.sweep.inUse -= p.partBytes
	p.partBytes = 0
}
