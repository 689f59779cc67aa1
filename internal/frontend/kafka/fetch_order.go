package kafka

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// A response that has less than smallResponseBytes waits up to smallResponseWait for further slices,
// so that a log of tiny slices does not cost the client a round trip for each few of them.
const (
	smallResponseBytes = 64 << 10
	smallResponseWait  = 100 * time.Millisecond
)

// planEvery is how often all partitions are planned while those in memory fill every response. It
// bounds how long those can hold up a partition that is not, and keeps the others' readers from seeming idle.
const planEvery = 100 * time.Millisecond

// behindPart is a partition that has records for the response, and its reader.
type behindPart struct {
	*fetchPart
	reader *partitionReader
}

// read adds records of partitions that are behind their tails. A response has room for only a few of
// a thousand partitions, so planning them all each time would cost more than the records do.
func (f *fetching) read(ctx context.Context, parts []*fetchPart) {
	parts = slices.DeleteFunc(parts, func(p *fetchPart) bool { return p.replica != 0 })
	conn := &f.r.conn.fetches
	if time.Since(conn.planned) < planEvery {
		f.readReady(ctx, parts)
		if f.filled() {
			return
		}
		f.lacks = 0 // serve waits for the memory
	}
	onlyPlanned := f.bytes == 0 // otherwise serve does not look for a partition that is held up
	f.readAll(ctx, parts)
	conn.planned = time.Time{}
	if onlyPlanned && f.filled() {
		conn.planned = time.Now()
	}
}

// readReady adds the records that are in memory, and looks at no partition once the response is full.
func (f *fetching) readReady(ctx context.Context, parts []*fetchPart) {
	for _, p := range parts {
		if f.exhausted() {
			return
		}
		reader := f.takeReader(p)
		if reader.reserved() && reader.plan(ctx) {
			f.drain(ctx, p, reader)
		}
		f.r.conn.fetches.readers.keep(reader)
	}
}

func (f *fetching) takeReader(p *fetchPart) *partitionReader {
	reader := f.r.conn.fetches.readers.take(f.h, p.log, p.next, p.bounds.First, f.session.committed)
	if p.bounds.Followed && p.journaled() {
		reader.end = p.bounds.Tail // the rest would come from the leader's zone
	}
	return reader
}

// readAll opens the streams of all partitions before it reads from any, so that one request to the
// bucket serves all partitions that an object holds.
func (f *fetching) readAll(ctx context.Context, parts []*fetchPart) {
	var kept, unkept []behindPart
	for _, p := range parts {
		b := behindPart{p, f.takeReader(p)}
		if b.reader.reserve() {
			kept = append(kept, b)
		} else {
			unkept = append(unkept, b)
		}
	}
	least := math.MaxInt
	if f.serve(ctx, kept, max(f.least, 1)) {
		least = 0 // fetching for the others too would read the same objects twice
	}
	for some := range slices.Chunk(unkept, readsAtOnce) {
		if f.exhausted() || f.serve(ctx, some, least) {
			return
		}
	}
}

// serve adds the records that are in memory. While the response has fewer than least bytes, it waits
// for the oldest slice that is not; with 0 it fetches nothing. It reports whether such slices remain.
func (f *fetching) serve(ctx context.Context, parts []behindPart, least int) (remain bool) {
	defer func() {
		for _, p := range parts {
			f.r.conn.fetches.readers.keep(p.reader)
		}
	}()
	began := time.Now()
	for first := f.bytes == 0; !f.exhausted(); first = false {
		ready, cold, readyFrom := planAll(ctx, parts)
		remain = len(cold) > 0
		if remain && least > 0 {
			slices.SortStableFunc(cold, func(a, b behindPart) int { return cmp.Compare(a.reader.slice.From, b.reader.slice.From) })
			for _, p := range cold {
				p.reader.stream.Prefetch()
			}
			small := f.bytes < least || f.bytes < smallResponseBytes && time.Since(began) < smallResponseWait
			// Partitions that always have new records in memory must not starve an old one.
			starving := first && cold[0].reader.slice.To < readyFrom
			if len(ready) == 0 && small || starving {
				ready = cold[:1]
			}
		}
		if len(ready) == 0 {
			break
		}
		for _, p := range ready {
			if !f.exhausted() {
				f.drain(ctx, p.fetchPart, p.reader)
			}
		}
		if f.lacks > 0 {
			f.r.response.Release()
			if takeMemory(ctx, &f.r.response, f.lacks) != nil {
				f.urgent = true
				break
			}
			f.lacks = 0
		}
	}
	return remain
}

// planAll divides the partitions that may add records by whether those are in memory. readyFrom is
// the append time of the oldest that are.
func planAll(ctx context.Context, parts []behindPart) (ready, cold []behindPart, readyFrom fragment.Micros) {
	readyFrom = math.MaxInt64
	for _, p := range parts {
		switch {
		case p.full || p.reader.done():
		case !p.reader.plan(ctx):
			cold = append(cold, p)
		default:
			ready = append(ready, p)
			readyFrom = min(readyFrom, cmp.Or(p.reader.slice.From, readyFrom))
		}
	}
	return ready, cold, readyFrom
}
