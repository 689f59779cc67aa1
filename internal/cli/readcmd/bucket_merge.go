package readcmd

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"slices"
	"strings"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/tools/topicio"
)

// An open read of a bucket prefetches several objects, which is too much for 1,024 partitions. So each partition
// is scanned into a buffer, which doubles in size up to its share of bucketBufferBytes.
const (
	bucketBufferBytes         = 256 << 20
	partitionBufferBytesFirst = 256 << 10
	partitionBufferBytesMax   = 32 << 20
	// recordOverhead is about what a record takes in a buffer besides its bytes.
	recordOverhead = 128
)

// errBufferFull interrupts the scan of a partition.
var errBufferFull = errors.New("the partition's buffer is full")

// merge passes on the items of all partitions in the order of their append times.
func (b *bucketSource) merge(ctx context.Context) error {
	share := min(bucketBufferBytes/len(b.partitions), partitionBufferBytesMax)
	all := make([]*bufferedPartition, len(b.partitions))
	for i, partition := range b.partitions {
		all[i] = &bufferedPartition{source: b, partition: partition, bytesMax: share}
		defer all[i].endScan()
	}
	err := topicio.Each(ctx, len(all), func(starting context.Context, i int) error {
		if err := starting.Err(); err != nil {
			return err
		}
		return all[i].fill(ctx) // its scan may outlast Each
	})
	if err != nil {
		return err
	}
	var sources []topicio.Source
	for _, p := range all {
		if len(p.items) > 0 {
			sources = append(sources, p)
		}
	}
	return topicio.MergeByTime(ctx, sources, b.out.limited)
}

// bufferedPartition is the topicio.Source of a partition in a bucket.
type bufferedPartition struct {
	source    *bucketSource
	partition *partitionScan

	items           []scanned // empty only if the partition has ended
	more            bool      // the scan has not ended
	bytes, bytesMax int       // the size of the buffer, and its bound

	// A scan that a cleaning has overtaken is suspended when the buffer is full. It has passed keys whose new values lie
	// beyond the log's old end, and a new scan would stop there if it still found the original records.
	resume func() (error, bool) // nil: no scan is suspended
	stop   func()
}

// NextTime implements topicio.Source. A report has the zero time, so it comes first.
func (p *bufferedPartition) NextTime() int64 { return p.items[0].Time.UnixMicro() }

// Step implements topicio.Source.
func (p *bufferedPartition) Step(ctx context.Context) (ended bool, err error) {
	if err := p.source.pass(ctx, p.partition, &p.items[0]); err != nil {
		return false, err
	}
	p.items = p.items[1:]
	if len(p.items) == 0 {
		p.items = nil // frees the records
		if p.more {
			err = p.fill(ctx)
		}
	}
	return len(p.items) == 0, err
}

// fill scans the next items into the empty buffer.
func (p *bufferedPartition) fill(ctx context.Context) error {
	p.bytes = min(max(2*p.bytes, partitionBufferBytesFirst), p.bytesMax)
	if p.resume == nil {
		p.resume, p.stop = iter.Pull(func(yield func(error) bool) { yield(p.scan(ctx, yield)) })
	}
	err, _ := p.resume()
	p.more = errors.Is(err, errBufferFull)
	if !p.more || !p.partition.overtaken() {
		p.endScan()
	}
	if p.more {
		return nil
	}
	return err
}

// scan adds items to the buffer. Each time that is full, it yields errBufferFull.
func (p *bufferedPartition) scan(ctx context.Context, yield func(error) bool) error {
	size := 0
	return p.partition.scan(ctx, func(item *scanned) error {
		if item.loss != nil || item.missed != nil {
			p.items = append(p.items, *item)
			return nil
		}
		if size >= p.bytes {
			if !yield(errBufferFull) {
				return errBufferFull
			}
			size = 0
		}
		record, n := copyRecord(&item.Entry)
		p.items = append(p.items, scanned{Entry: record})
		size += n
		return nil
	})
}

// endScan ends the suspended scan, if there is one.
func (p *bufferedPartition) endScan() {
	if p.resume != nil {
		p.stop()
		p.resume = nil
	}
}

// copyRecord returns a record that keeps no batch in memory, and its size.
func copyRecord(e *wpd.Entry) (wpd.Entry, int) {
	r := wpd.Entry{LSN: e.LSN, Time: e.Time, Headers: slices.Clone(e.Headers), Data: bytes.Clone(e.Data)}
	size := recordOverhead + len(e.Data)
	for i, h := range r.Headers {
		r.Headers[i] = wpd.Header{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)}
		size += recordOverhead/2 + len(h.Key) + len(h.Value)
	}
	return r, size
}
