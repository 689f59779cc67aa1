package readrun

import (
	"bytes"
	"cmp"
	"container/heap"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/cli/cmdline"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/internal/contract/largevalue"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// An open read of a bucket prefetches several objects, which is too much for 1,024 partitions. So each partition
// is read in pages, which double in size up to its share of bucketBufferBytes.
const (
	bucketBufferBytes    = 256 << 20
	bucketPageBytesFirst = 256 << 10
	bucketPageBytesMax   = 32 << 20
	// recordOverhead is about what a record takes in a page besides its bytes.
	recordOverhead = 128
)

// BucketPartition is a partition to read, and where its read starts.
type BucketPartition struct {
	Number int
	Log    *offline.Log
	From   cmdline.Place
}

// TopicFromBucket is FromTopic without a node. s.Filter must be one for records.
func TopicFromBucket(ctx context.Context, b *offline.Bucket, partitions []BucketPartition, s *Options) error {
	m := &bucketMerge{bucket: b, out: &topicOutput{readOutput: newReadOutput(s)}}
	m.out.noun = output.Records
	m.pageBytesMax = min(bucketBufferBytes/len(partitions), bucketPageBytesMax)
	for _, p := range partitions {
		m.all = append(m.all, newPagedPartition(p))
	}
	err := m.copy(ctx)
	if s.Filter != nil {
		m.out.warnings = s.Filter.Warnings()
	}
	if err == nil {
		err = m.noteEnds()
	}
	return m.out.conclude("topic "+s.Name, err, m.stopped)
}

// pagedPartition is the read of one partition.
type pagedPartition struct {
	BucketPartition
	start     wpd.LSN // of the first record that was asked for, as far as that is known
	written   wpd.LSN // after the last record that was written
	next      wpd.LSN // where the next page begins; 0: at From
	hasFirst  bool    // the read includes the entry at the log's first LSN
	ended     bool    // there is no next page
	bounded   bool    // --until has ended it
	page      []pagedRecord
	pageBytes int
	cleaning  wpd.CleaningInfo
}

// pagedRecord is a record, or a loss in its place.
type pagedRecord struct {
	wpd.Entry
	loss error
}

func newPagedPartition(of BucketPartition) *pagedPartition {
	p := &pagedPartition{BucketPartition: of, start: of.Log.First}
	switch of.From.Kind {
	case cmdline.PlaceLSN:
		p.next = wpd.LSN(of.From.N)
		p.start = p.next
	case cmdline.PlaceTail:
		p.ended = true
		p.start = of.Log.End
	}
	p.written = p.start
	return p
}

// bucketMerge writes the records of partitions in the order of their append times.
type bucketMerge struct {
	bucket       *offline.Bucket
	out          *topicOutput
	all          []*pagedPartition
	pageBytesMax int
	encoded      bytes.Buffer
}

func (m *bucketMerge) copy(ctx context.Context) error {
	err := topicio.Each(ctx, len(m.all), func(ctx context.Context, i int) error { return m.fetch(ctx, m.all[i]) })
	if err != nil {
		return err
	}
	var queue partitionQueue
	for _, p := range m.all {
		if err := m.checkDeletions(p); err != nil {
			return err
		}
		if len(p.page) > 0 {
			heap.Push(&queue, p)
		}
	}
	for len(queue) > 0 && !m.out.limited() {
		p := queue[0]
		if err := cmp.Or(ctx.Err(), m.write(p, p.page[0])); err != nil {
			return err
		}
		p.page = p.page[1:]
		if len(p.page) == 0 && !m.out.limited() {
			if err := m.fetch(ctx, p); err != nil {
				return err
			}
		}
		if len(p.page) == 0 {
			heap.Pop(&queue)
		} else {
			heap.Fix(&queue, 0)
		}
	}
	return nil
}

// fetch reads the next page of a partition. That is empty only if the partition has ended.
func (m *bucketMerge) fetch(ctx context.Context, p *pagedPartition) error {
	p.page = nil
	if p.ended {
		return nil
	}
	s := m.out.options
	o := offline.ReadOptions{From: p.next, To: s.To, Cleaning: &p.cleaning}
	if p.next == 0 && p.From.Kind == cmdline.PlaceLast {
		o.Last = p.From.N
		if err := leaveChunksOutOfLast(ctx, m.bucket, p.Log, &o); err != nil {
			return topicio.InPartition(p.Number, err)
		}
	}
	p.pageBytes = min(max(2*p.pageBytes, bucketPageBytesFirst), m.pageBytesMax)
	size := 0
	for e, err := range m.bucket.Read(ctx, p.Log, o) {
		switch {
		case errs.Has[*wpd.DataLossError](err):
			p.page = append(p.page, pagedRecord{loss: topicio.InPartition(p.Number, err)})
			continue
		case err != nil:
			return topicio.InPartition(p.Number, err)
		case p.From.Kind == cmdline.PlaceTime && e.Time.Before(p.From.Time):
			p.page = nil // those losses were from before the start too
			p.start, p.written = e.LSN+1, e.LSN+1
			continue
		case !s.Until.IsZero() && !e.Time.Before(s.Until): // times never decrease within a log
			p.ended, p.bounded = true, true
			return nil
		case size >= p.pageBytes:
			p.next = e.LSN
			return nil
		case largevalue.IsChunk(e.Headers):
			continue
		case size == 0 && p.next == 0 && p.From.Kind == cmdline.PlaceLast:
			p.start, p.written = e.LSN, e.LSN
		}
		p.hasFirst = p.hasFirst || e.LSN == p.Log.First
		record, n := copyRecord(e)
		p.page = append(p.page, record)
		size += n
	}
	p.ended = true
	return nil
}

// copyRecord returns a record that keeps no batch in memory, and its size.
func copyRecord(e offline.Entry) (pagedRecord, int) {
	r := pagedRecord{Entry: wpd.Entry{LSN: e.LSN, Time: e.Time, Headers: slices.Clone(e.Headers), Data: bytes.Clone(e.Data)}}
	size := recordOverhead + len(e.Data)
	for i, h := range r.Headers {
		r.Headers[i] = wpd.Header{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)}
		size += recordOverhead/2 + len(h.Key) + len(h.Value)
	}
	return r, size
}

func (m *bucketMerge) write(p *pagedPartition, r pagedRecord) error {
	out, s := m.out, m.out.options
	if r.loss != nil {
		return out.lost(r.loss)
	}
	wanted := true
	if s.Filter != nil {
		matched, err := s.Filter.Match(api.Match{Entry: fragment.Entry{Headers: r.Headers, Data: r.Data}, LSN: r.LSN, Time: fragment.Micros(r.Time.UnixMicro())})
		if err != nil {
			return topicio.InPartition(p.Number, err)
		}
		out.counts = s.Filter.Counts()
		wanted = matched && !s.CountOnly
	}
	if wanted {
		m.encoded.Reset()
		if err := out.Encode(&m.encoded, p.Number, r.Entry); err != nil {
			return err
		}
		if err := out.Records(m.encoded.Bytes(), 1); err != nil {
			return err
		}
	}
	p.written = r.LSN + 1
	out.sayProgress()
	return nil
}

// checkDeletions tells of tombstones that have expired between the start of a partition's read and its end.
func (m *bucketMerge) checkDeletions(p *pagedPartition) error {
	info := p.Log.Info()
	c := deletionCheck{from: p.start, began: time.Now(), resumes: p.From.Kind == cmdline.PlaceLSN, hasFirst: p.hasFirst}
	if c.missed(info) || p.From.Kind == cmdline.PlaceTime && c.missedSince(p.From.Time, info) {
		return m.out.missedInPartition(p.Number, info.Cleaning.DroppedTombstone)
	}
	return nil
}

// noteEnds tells of reads that have ended before an open transaction, or in a cleaned part.
func (m *bucketMerge) noteEnds() error {
	s := m.out.options
	if m.out.limited() {
		return nil
	}
	var held []string
	inside, overtaken := false, false
	for _, p := range m.all {
		end := cmp.Or(s.To, p.Log.End)
		if p.bounded {
			end = p.written
		}
		if at := max(p.Log.Stable(), p.start); at < min(end, p.Log.End) {
			held = append(held, fmt.Sprintf("partition %d at offset %d of %d", p.Number, at-1, p.Log.End-1))
		}
		known := p.Log.Info().Cleaning
		if p.cleaning.To > end {
			inside = true
			overtaken = overtaken || p.cleaning.To > known.To
		}
		if p.cleaning.DroppedTombstone > known.DroppedTombstone { // a cleaning has overtaken the read
			if err := m.out.missedInPartition(p.Number, p.cleaning.DroppedTombstone); err != nil {
				return err
			}
		}
	}
	if err := m.out.w.Flush(); err != nil {
		return err
	}
	m.out.progress.Clear()
	m.out.noteHeld(held)
	if inside && m.out.bounded() {
		return m.out.endedInCleanedPart(overtaken)
	}
	return nil
}

// stopped tells how far a read got that err ended.
func (m *bucketMerge) stopped(err error) error {
	said := m.out.done()
	if m.out.count > 0 { // so the start of every partition is known
		var offsets []string
		for _, p := range m.all {
			offsets = append(offsets, fmt.Sprintf("%d=%d", p.Number, p.written-1))
		}
		said += "; to go on: --from " + strings.Join(offsets, ",")
	}
	fmt.Fprintln(m.out.streams.Err, said)
	if errs.Has[*wpd.TrimmedError](err) || errs.Has[*wpd.BeyondTailError](err) {
		return exit.Advise(err, "wpd log list with the same --bucket shows the LSNs of each partition; an offset is an LSN less 1")
	}
	return m.out.partial(err)
}

// partitionQueue is a heap of partitions whose pages are not empty. A loss has no time, so it comes first.
type partitionQueue []*pagedPartition

func (q partitionQueue) Len() int      { return len(q) }
func (q partitionQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *partitionQueue) Push(p any)   { *q = append(*q, p.(*pagedPartition)) }

func (q partitionQueue) Less(i, j int) bool {
	return cmp.Or(q[i].page[0].Time.Compare(q[j].page[0].Time), q[i].Number-q[j].Number) < 0
}

func (q *partitionQueue) Pop() any {
	last := (*q)[len(*q)-1]
	*q = (*q)[:len(*q)-1]
	return last
}
