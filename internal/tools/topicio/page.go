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
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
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

	next         wpd.LSN // where the next page starts
	err          error   // comes after the records; fatal if last is set, otherwise a data loss that the read skips
	last         bool    // the partition has no further page: it has reached its end, or err is fatal
	inLargeBatch bool    // records of one append time have filled the page, so their batch probably goes on
	recordBytes  int     // on average; 0: unknown

	cleaning  wpd.CleaningInfo // see askCleaning
	fetched   bool             // a stream has set deletions
	deletions api.Deletions
	counts    wpd.FilterCounts
	warnings  []string
}

// mark describes a record of a page.
type mark struct {
	lsn  wpd.LSN
	time int64 // of the append, in microseconds
	end  int   // in the page's data
}

// reuse returns an empty page with the memory of pg, which may be nil.
func (pg *page) reuse() *page {
	if pg == nil {
		return &page{}
	}
	pg.data.Reset()
	return &page{data: pg.data, marks: pg.marks[:0]}
}

func (pg *page) size() int { return pg.data.Len() + markBytes*len(pg.marks) }

func (pg *page) add(out Output, partition int, e *wpd.Entry) error {
	err := out.Encode(&pg.data, partition, *e)
	if err == nil {
		pg.marks = append(pg.marks, mark{e.LSN, e.Time.UnixMicro(), pg.data.Len()})
		pg.next = e.LSN + 1
	}
	return err
}

// fail ends a page with an error. The partition goes on only after a data loss.
func (pg *page) fail(err error) {
	pg.err = err
	pg.last = !errs.Has[*wpd.DataLossError](err)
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
func (r *Reader) limit(want span) uint64 {
	if r.q.CountOnly {
		return want.left
	}
	return min(uint64(want.bytes*15/16/cmp.Or(want.recordBytes, recordBytesGuess))+1, want.left)
}

func (r *Reader) open(ctx context.Context, p *partition, from wpd.Position, opts ...wpd.ReadOption) (*wpd.Reader, error) {
	patience := reopenPatience
	if r.q.Follow {
		patience = 0
	}
	opts = append(opts, wpd.Where(r.q.Where))
	if r.q.ByDefault {
		opts = append(opts, api.WaitBriefly)
	}
	if r.q.CountOnly {
		opts = append(opts, wpd.CountOnly())
	}
	return Await(ctx, patience, r.out.Unavailable, func() (*wpd.Reader, error) { return p.reader(ctx, from, opts...) })
}

// next adds a stream's next records to a page, until that has so many bytes. A filter has counted all
// the matches that it returned, so those are all added.
func (r *Reader) next(ctx context.Context, p *partition, stream *wpd.Reader, pg *page, bytes int) (err error) {
	var entries []wpd.Entry
	if r.q.Follow {
		entries, err = Await(ctx, 0, r.out.Unavailable, func() ([]wpd.Entry, error) { return stream.NextBatch(ctx) })
	} else {
		entries, err = stream.NextBatch(ctx)
	}
	pg.fetched = true
	pg.deletions = p.fetchedDeletions
	for i := range entries {
		if pg.size() > bytes && r.q.Where == "" {
			return nil
		}
		if err := pg.add(r.out, p.Partition, &entries[i]); err != nil {
			return err
		}
	}
	pg.next = stream.Position()
	pg.counts = stream.Counts()
	pg.warnings = stream.Warnings()
	return err
}

// fetchFromNewStream fills a page from a stream of its own.
func (r *Reader) fetchFromNewStream(ctx context.Context, p *partition, want span, pg *page) {
	limit := r.limit(want)
	stream, err := r.openSpan(ctx, p, want, limit)
	if err != nil {
		pg.err, pg.last = err, true
		return
	}
	defer stream.Close() //nolint:errcheck // it only frees
	expected := int(min(limit, uint64(p.End-want.from)))
	sizeKnown := want.recordBytes > 0 && want.until.IsZero()
	if sizeKnown && cap(pg.marks) < expected {
		expected += expected / 16
		pg.data = *bytes.NewBuffer(make([]byte, 0, expected*(want.recordBytes-markBytes+1)))
		pg.marks = make([]mark, 0, expected)
	}
	for err == nil && pg.size() <= want.bytes {
		err = r.next(ctx, p, stream, pg, want.bytes)
	}
	n := len(pg.marks)
	pg.recordBytes = want.recordBytes
	if n > 0 {
		pg.recordBytes = pg.size() / n
	}
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		pg.fail(err)
	case pg.next >= p.End:
		pg.last = true
	case err == nil || uint64(n) == limit: // the page is full
		pg.inLargeBatch = n > 1 && pg.size() > want.bytes/2 && pg.marks[0].time == pg.marks[n-1].time
	default: // a time has ended the stream: that of the query, or else that of the span
		pg.last = want.until.IsZero()
	}
}

// fetchFromKeptStream fills a page from the stream that the partition keeps.
func (r *Reader) fetchFromKeptStream(ctx context.Context, p *partition, want span, pg *page) {
	var err error
	if p.stream == nil {
		if p.stream, err = r.openSpan(ctx, p, want, want.left); err != nil {
			pg.err, pg.last = err, true
			return
		}
	}
	before := p.stream.Counts()
	for err == nil && pg.size() < streamPageBytes {
		err = r.next(ctx, p, p.stream, pg, math.MaxInt)
		if r.q.Where != "" && len(pg.marks) > 0 {
			break // the next match may be far away
		}
	}
	pg.complete(before, err)
}

// complete ends a page of a stream that gives several. before are the counts of the earlier ones.
func (pg *page) complete(before wpd.FilterCounts, err error) {
	pg.counts = combine(pg.counts, before, func(a, b uint64) uint64 { return a - b })
	pg.last = errors.Is(err, io.EOF)
	if err != nil && !pg.last {
		pg.fail(err)
	}
}

func (r *Reader) openSpan(ctx context.Context, p *partition, want span, limit uint64) (*wpd.Reader, error) {
	// AtLeast keeps a node that lags from ending the stream early.
	return r.open(ctx, p, wpd.From(want.from), wpd.To(p.End), wpd.AtLeast(p.End-1), wpd.Limit(limit), wpd.Until(cmp.Or(want.until, r.q.Until)))
}
