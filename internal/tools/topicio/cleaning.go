package topicio

import (
	"cmp"
	"context"

	"github.com/wpd-io/wpd"
)

// A cleaning that overtakes a read removes values before the read's end, because newer ones lie after
// it. The read has every live key only if it goes on to the end of the cleaned part.

// askCleaning adds to a partition's last page how far the log is cleaned. It does not ask if the read
// has met a record at every offset. Only the goroutine that has fetched the page may call it.
func (r *Reader) askCleaning(ctx context.Context, p *partition, pg *page) {
	p.fetched += max(uint64(len(pg.marks)), pg.counts.Scanned)
	if !pg.last || pg.err != nil {
		return
	}
	// Until ends a stream before the offsets without a record that come last.
	if r.q.Until.IsZero() && pg.next == p.Start+wpd.LSN(p.fetched) {
		return
	}
	info, err := Await(ctx, reopenPatience, r.out.Unavailable, func() (wpd.LogInfo, error) { return p.log.KnownInfo(ctx) })
	pg.cleaning, pg.err = info.Cleaning, err
}

// overtaken reports whether the cleaned part reaches past a partition's end, and the query lets that end move.
func (r *Reader) overtaken(p *partition) bool {
	return p.Cleaning.To > p.End && p.End != r.q.To
}

// extend moves the end of an overtaken partition, whose last page is written, to the present end of its log.
func (r *Reader) extend(ctx context.Context, p *partition) error {
	if err := r.findEnd(ctx, p); err != nil {
		return InPartition(p.Partition, err)
	}
	p.End = max(p.End, p.Cleaning.To) // the node that has told the tail may lag
	p.End = min(p.End, cmp.Or(r.q.To, p.End))
	p.release()
	p.page = &page{next: p.Next}
	return nil
}
