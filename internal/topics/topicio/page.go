package topicio

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"math"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/readopts"
)

const (
	bufferBytesDefault = 128 << 20
	pageBytesMax       = 4 << 20
	// streamBytes is the share from which a partition keeps one stream. The node then prefetches for it.
	streamBytes = 1 << 20
	// streamPageBytes is the size of such a partition's pages.
	streamPageBytes = 64 << 10
	// smallLimit is the limit up to which streams are not kept: each would send that many records.
	smallLimit = 1000
	// streamsMax bounds the pages that are being fetched. The node shares requests among concurrent streams.
	streamsMax = 256
	// batchPageBytes is the size of a page for the rest of a large batch. There is one such page at a time.
	batchPageBytes = 8 << 20
	// recordBytesGuess stands for the size of a partition's records until some were read.
	recordBytesGuess = 4 << 10
	markBytes        = 24
	// reopenPatience is as long as an open stream tries to resume.
	reopenPatience = 2 * time.Minute
)

// page is consecutive records of one partition, encoded.
type page struct {
	data    bytes.Buffer
	marks   []mark
	written int // of marks

	next        wpd.LSN // where the next page starts
	err         error   // comes after the records; unless the page is the last, it is a data loss
	last        bool
	inBatch     bool // records of one append time have filled the page
	recordBytes int  // on average; 0: unknown

	cleaning  wpd.CleaningInfo // see askCleaning
	deletions readopts.Deletions
	counts    wpd.FilterCounts
	warnings  []string
}

// mark describes a record of a page.
type mark struct {
	lsn  wpd.LSN
	time int64 // of the append, in microseconds
	end  int   // in the page's data
}

// reuse returns an empty page with the memory of g, which may be nil.
func (g *page) reuse() *page {
	if g == nil {
		return &page{}
	}
	g.data.Reset()
	return &page{data: g.data, marks: g.marks[:0]}
}

func (g *page) size() int { return g.data.Len() + markBytes*len(g.marks) }

func (g *page) add(out Output, partition int, e *wpd.Entry) error {
	err := out.Encode(&g.data, partition, *e)
	if err == nil {
		g.marks = append(g.marks, mark{e.LSN, e.Time.UnixMicro(), g.data.Len()})
		g.next = e.LSN + 1
	}
	return err
}

// fail ends a page with an error. The partition goes on only after a data loss.
func (g *page) fail(err error) {
	g.err = err
	g.last = !errs.Has[*wpd.DataLossError](err)
}

// share is the size of a page. Each partition has one that is being written, and one ahead.
func (r *Reader) share(partitions int) int {
	return min(cmp.Or(r.q.BufferBytes, bufferBytesDefault)/(2*partitions), pageBytesMax)
}

// span is what one stream asks for.
type span struct {
	from               wpd.LSN
	until              time.Time // zero: that of the query
	bytes, recordBytes int
	left               uint64
}

// limit is the number of records that probably fit.
func (r *Reader) limit(x span) uint64 {
	if r.q.CountOnly {
		return x.left
	}
	return min(uint64(x.bytes*15/16/cmp.Or(x.recordBytes, recordBytesGuess))+1, x.left)
}

func (r *Reader) open(ctx context.Context, p *partition, from wpd.Position, opts ...wpd.ReadOption) (*wpd.Reader, error) {
	patience := reopenPatience
	if r.q.Follow {
		patience = 0
	}
	opts = append(opts, wpd.Where(r.q.Where))
	if r.q.CountOnly {
		opts = append(opts, wpd.CountOnly())
	}
	return Await(ctx, patience, r.out.Unavailable, func() (*wpd.Reader, error) { return p.reader(ctx, from, opts...) })
}

// next adds a stream's next records to a page, until that has so many bytes. A filter has counted all
// the matches that it returned, so those are all added.
func (r *Reader) next(ctx context.Context, p *partition, stream *wpd.Reader, g *page, bytes int) (err error) {
	var entries []wpd.Entry
	if r.q.Follow {
		entries, err = Await(ctx, 0, r.out.Unavailable, func() ([]wpd.Entry, error) { return stream.NextBatch(ctx) })
	} else {
		entries, err = stream.NextBatch(ctx)
	}
	g.deletions = p.tracked
	for i := range entries {
		if g.size() > bytes && r.q.Where == "" {
			return nil
		}
		if err := g.add(r.out, p.Partition, &entries[i]); err != nil {
			return err
		}
	}
	g.next = stream.Position()
	g.counts = stream.Counts()
	g.warnings = stream.Warnings()
	return err
}

// fetch fills a page from a stream of its own.
func (r *Reader) fetch(ctx context.Context, p *partition, x span, g *page) {
	limit := r.limit(x)
	stream, err := r.openSpan(ctx, p, x, limit)
	if err != nil {
		g.err, g.last = err, true
		return
	}
	defer stream.Close() //nolint:errcheck // it only frees
	expected := int(min(limit, uint64(p.End-x.from)))
	sizeKnown := x.recordBytes > 0 && x.until.IsZero()
	if sizeKnown && cap(g.marks) < expected {
		expected += expected / 16
		g.data = *bytes.NewBuffer(make([]byte, 0, expected*(x.recordBytes-markBytes+1)))
		g.marks = make([]mark, 0, expected)
	}
	for err == nil && g.size() <= x.bytes {
		err = r.next(ctx, p, stream, g, x.bytes)
	}
	n := len(g.marks)
	g.recordBytes = x.recordBytes
	if n > 0 {
		g.recordBytes = g.size() / n
	}
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		g.fail(err)
	case g.next >= p.End:
		g.last = true
	case err == nil || uint64(n) == limit: // the page is full
		g.inBatch = n > 1 && g.size() > x.bytes/2 && g.marks[0].time == g.marks[n-1].time
	default: // a time has ended the stream: that of the query, or else that of the span
		g.last = x.until.IsZero()
	}
}

// fetchOn fills a page from the stream that the partition keeps.
func (r *Reader) fetchOn(ctx context.Context, p *partition, x span, g *page) {
	var err error
	if p.stream == nil {
		if p.stream, err = r.openSpan(ctx, p, x, x.left); err != nil {
			g.err, g.last = err, true
			return
		}
	}
	before := p.stream.Counts()
	for err == nil && g.size() < streamPageBytes {
		err = r.next(ctx, p, p.stream, g, math.MaxInt)
		if r.q.Where != "" && len(g.marks) > 0 {
			break // the next match may be far away
		}
	}
	g.complete(before, err)
}

// complete ends a page of a stream that gives several. before are the counts of the earlier ones.
func (g *page) complete(before wpd.FilterCounts, err error) {
	g.counts = combine(g.counts, before, func(a, b uint64) uint64 { return a - b })
	g.last = errors.Is(err, io.EOF)
	if err != nil && !g.last {
		g.fail(err)
	}
}

func (r *Reader) openSpan(ctx context.Context, p *partition, x span, limit uint64) (*wpd.Reader, error) {
	// AtLeast keeps a node that lags from ending the stream early.
	return r.open(ctx, p, wpd.From(x.from), wpd.To(p.End), wpd.AtLeast(p.End-1), wpd.Limit(limit), wpd.Until(cmp.Or(x.until, r.q.Until)))
}
