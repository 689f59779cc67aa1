package topicio

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/api"
)

// RefreshEvery is how often a long read or append looks for added partitions.
const RefreshEvery = 2 * time.Second

// following is one call of Follow.
type following struct {
	*Reader
	arrivals  chan arrival
	pageBytes atomic.Int64
}

type arrival struct {
	partition *partition
	page      *page
}

// Follow goes on after Merge, and writes records as they arrive. It calls idle before it waits.
// Errors: those of Merge and of idle, and wpd.ErrLogClosed once all partitions have ended.
func (r *Reader) Follow(ctx context.Context, idle func() error) (closed error) {
	defer r.tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	f := &following{Reader: r, arrivals: make(chan arrival, callsMax)}
	refresh := time.NewTicker(RefreshEvery)
	defer refresh.Stop()
	for started, ended := 0, 0; r.left > 0 && ended < len(r.partitions); {
		f.pageBytes.Store(int64(r.share(len(r.partitions))))
		for ; started < len(r.partitions); started++ {
			f.start(ctx, r.partitions[started])
		}
		if len(f.arrivals) == 0 {
			if err := idle(); err != nil {
				return err
			}
		}
		var err error
		select {
		case <-ctx.Done():
			err = ctx.Err()
		case <-refresh.C:
			// The next tick tries again, and an added partition is read from its start.
			soon, cancel := context.WithTimeout(ctx, 5*RefreshEvery)
			err = f.grow(soon)
			if errors.Is(err, wpd.ErrUnavailable) || soon.Err() != nil {
				err = nil
			}
			cancel()
			refresh.Reset(RefreshEvery)
		case a := <-f.arrivals:
			err = f.take(a.partition, a.page)
			if errors.Is(err, wpd.ErrLogClosed) { // the other partitions go on
				closed = err
				err = nil
			}
			if a.page.last {
				ended++
			}
			if err == nil && ended == len(r.partitions) {
				err = f.grow(ctx)
			}
		}
		if err != nil {
			return err
		}
	}
	return closed
}

// take writes a page that has arrived.
func (f *following) take(p *partition, pg *page) error {
	f.count(p, pg)
	if err := f.write(p, pg, len(pg.marks)); err != nil || f.left == 0 {
		return err
	}
	return f.finish(p, pg)
}

// grow adds the partitions that the topic has gained.
func (f *following) grow(ctx context.Context) error {
	if f.q.Partitions != nil {
		return nil
	}
	err := f.topic.Refresh(ctx)
	for len(f.partitions) < len(f.topic.Partitions) {
		f.add(len(f.partitions))
	}
	return InPartition(0, err)
}

// start follows a partition, with one stream after another.
func (f *following) start(ctx context.Context, p *partition) {
	from := wpd.From(p.Next)
	if !f.q.Since.IsZero() && p.Next == p.Start { // the time may not have come yet
		from = f.q.From
	}
	want := span{left: f.left}
	f.tasks.Go(func() {
		for f.stream(ctx, p, from, &want) {
			from = wpd.From(want.from)
		}
	})
}

// stream passes on the records of one stream. It reports whether another must follow, and updates want for that.
func (f *following) stream(ctx context.Context, p *partition, from wpd.Position, want *span) (again bool) {
	want.bytes = max(want.bytes, int(f.pageBytes.Load()))
	limit := f.limit(*want)
	stream, err := f.open(ctx, p, from, wpd.Follow(), api.ReportClosed, wpd.To(f.q.To), wpd.Until(f.q.Until), wpd.Limit(limit))
	if err != nil {
		return f.send(ctx, p, &page{err: err, last: true})
	}
	defer stream.Close() //nolint:errcheck // it only frees
	var records, bytes, pages int
	for {
		pg := &page{}
		before := stream.Counts()
		err := f.next(ctx, p, stream, pg, math.MaxInt)
		pg.complete(before, err)
		f.askCleaning(ctx, p, pg)
		records += len(pg.marks)
		bytes += pg.size()
		pages++
		if !f.send(ctx, p, pg) {
			return false
		}
		if uint64(records) >= limit {
			break
		}
	}
	want.from = stream.Position()
	want.recordBytes = bytes / records
	want.bytes = 0 // the next stream gets the partition's share
	if pages == 1 {
		want.bytes = min(2*bytes, pageBytesMax) // a batch that is larger than the share would be fetched many times
	}
	return true
}

// send passes a page to Follow, and reports whether the partition goes on.
func (f *following) send(ctx context.Context, p *partition, pg *page) bool {
	select {
	case f.arrivals <- arrival{p, pg}:
		return !pg.last
	case <-ctx.Done():
		return false
	}
}
