package readrun

import (
	"bytes"
	"context"
	"errors"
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
	err := topicio.Each(ctx, len(all), func(ctx context.Context, i int) error {
		all[i] = &bufferedPartition{source: b, partition: b.partitions[i], bytesMax: share}
		return all[i].fill(ctx)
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
	size := 0
	err := p.partition.scan(ctx, func(item *scanned) error {
		if item.loss != nil || item.missed != nil {
			p.items = append(p.items, *item)
			return nil
		}
		// A cleaning can move the end of a running scan, but no new scan can begin past the end that the log had.
		canResume := item.LSN < p.partition.Log.End
		if size >= p.bytes && canResume {
			return errBufferFull
		}
		record, n := copyRecord(&item.Entry)
		p.items = append(p.items, scanned{Entry: record})
		size += n
		return nil
	})
	if p.more = errors.Is(err, errBufferFull); p.more {
		return nil
	}
	return err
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
