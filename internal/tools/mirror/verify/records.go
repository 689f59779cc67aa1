package verify

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/tools/mirror/source"
	"github.com/wpd-io/wpd/internal/tools/topicio"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/records"
)

// partitionsAtOnce bounds the memory, because each open reader buffers several MiB.
const partitionsAtOnce = 16

func (r *run) compareRecords(ctx context.Context) error {
	var all []*partition
	for _, t := range r.topics {
		for _, p := range source.PartitionsOf(t.source)[:min(t.Partitions, len(t.partitions))] {
			all = append(all, &partition{run: r, topic: t, id: p})
		}
	}
	done := 0
	for some := range slices.Chunk(all, partitionsAtOnce) {
		if err := r.comparePartitions(ctx, some, func() { r.tell(done, len(all)) }); err != nil {
			return err
		}
		done += len(some)
	}
	return nil
}

func (r *run) tell(done, partitions int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.Progress != nil {
		r.Progress(done, partitions, r.records.Load())
	}
}

func (r *run) comparePartitions(ctx context.Context, all []*partition, progress func()) error {
	each := func(step func(*partition, context.Context) error) {
		_ = topicio.Each(ctx, len(all), func(_ context.Context, i int) error { // the errors stay with their partitions
			if p := all[i]; p.span.err == nil {
				p.span.err = step(p, ctx)
			}
			return nil
		})
	}
	progress()
	each((*partition).open)
	var spans []*span
	var ids []source.Partition
	for _, p := range all {
		defer p.release()
		p.span.take = func(record *kgo.Record) error {
			if record.Offset%(1<<16) == 0 {
				progress()
			}
			return p.compare(ctx, record)
		}
		spans = append(spans, &p.span)
		ids = append(ids, p.id)
	}
	if err := r.consume(ctx, spans); err != nil {
		return err
	}
	each(func(p *partition, ctx context.Context) error { return p.passOver(ctx, math.MaxInt64) })
	bounds := source.ListBounds(ctx, r.source, ids)
	each(func(p *partition, ctx context.Context) error { return p.explain(ctx, bounds[p.id]) })
	for _, p := range all {
		p.topic.Equal += p.equal
		p.reportUnread()
		if p.differing.count > 0 {
			p.add(Different, "other content in %s: first in the %s", p.differing, p.firstDifference)
		}
		if p.span.err != nil {
			p.add(Incomplete, "not compared to the end: %v", p.span.err)
		}
	}
	return ctx.Err()
}

// reportUnread names the groups that miss records because wpd has compacted a topic that should keep every value.
func (p *partition) reportUnread() {
	if p.topic.compacted || p.first.Cleaning.To == 0 || p.onlySource.count == 0 {
		return
	}
	for _, g := range p.run.positions[p.id] {
		if g.offset <= p.onlySource.last {
			g.item.add(Different, &p.id.Number, "%s: the group has not read records up to offset %d, which the source has and wpd has compacted", p.id.Topic, p.onlySource.last)
		}
	}
}

// tally counts records, and keeps their lowest and highest offset.
type tally struct{ count, first, last int64 }

func (t *tally) add(offset int64) {
	if t.count == 0 || offset < t.first {
		t.first = offset
	}
	t.last = max(t.last, offset)
	t.count++
}

func (t tally) String() string {
	if t.count == 1 {
		return fmt.Sprintf("1 record at offset %d", t.first)
	}
	return fmt.Sprintf("%d records from offset %d to %d", t.count, t.first, t.last)
}

// partition is the comparison of one partition. One goroutine uses it at a time.
type partition struct {
	run   *run
	topic *topic
	id    source.Partition
	span  span
	log   *wpd.Log
	first wpd.LogInfo // before the records were read
	copy  copyReader
	// compacted says that compaction is known. Without it, the source may still have been compacted for a while.
	compacted bool

	equal           int64
	differing       tally
	firstDifference string
	onlySource      tally
	onlyCopy        tally
	pending         pendingKeys
}

func (p *partition) add(r Result, format string, args ...any) {
	p.run.mu.Lock()
	defer p.run.mu.Unlock()
	p.topic.add(r, &p.id.Number, format, args...)
}

// open chooses the offsets that both sides cover, and reports the others.
func (p *partition) open(ctx context.Context) (err error) {
	at := p.run.bounds[p.id]
	if at.Err != nil {
		return at.Err
	}
	if p.log, err = p.run.Client.Log(ctx, p.topic.partitions[p.id.Number].GetLog()); err != nil {
		return err
	}
	if p.first, err = p.log.Info(ctx); err != nil {
		return err
	}
	start, end := offsetOf(p.first.First), offsetOf(p.first.Tail)
	if start < min(at.Start, end) {
		p.add(EqualInPart, "not compared: offsets %d to %d, which the source has trimmed", start, min(at.Start, end)-1)
	}
	if end < at.Start {
		p.add(Different, "offsets %d to %d are lost: the source was trimmed past the copy's end, so no mirror can go on", end, at.Start-1)
	} else if end < at.Stable {
		p.add(p.topic.behind(), "the source's committed records end at offset %d, and wpd's already at %d", at.Stable, end)
	}
	if at.Stable < at.End {
		p.add(EqualInPart, "not compared: offsets %d to %d, which lie in or after an open transaction", at.Stable, at.End-1)
	}
	p.span = span{Partition: p.id, topicID: p.topic.source.TopicID, next: max(start, at.Start), end: min(end, at.Stable)}
	p.copy = copyReader{log: p.log, next: p.span.next, end: p.span.end}
	p.compacted = p.topic.compacted || p.first.Cleaning.To != 0
	p.pending = newPendingKeys(&p.run.pendingKeys)
	return nil
}

func (p *partition) release() {
	p.copy.close()
	p.pending.release()
}

// compare takes the source's next record.
func (p *partition) compare(ctx context.Context, want *kgo.Record) error {
	if err := p.passOver(ctx, want.Offset); err != nil {
		return err
	}
	p.run.records.Add(1)
	have, err := p.copy.peek(ctx)
	if err != nil {
		return err
	}
	if have == nil || have.Offset > want.Offset {
		p.onlySource.add(want.Offset)
		if p.compacted {
			p.pending.add(want.Key, unmatched{offset: want.Offset, atSource: true, tombstone: want.Value == nil})
		}
		return nil
	}
	p.copy.pop()
	p.pending.supersede(want.Key, want.Offset)
	fields := differences(want, have)
	if len(fields) == 0 {
		p.equal++
		return nil
	}
	if p.differing.count == 0 {
		p.firstDifference = strings.Join(fields, " and ")
	}
	p.differing.add(want.Offset)
	return nil
}

// passOver takes wpd's records before an offset, which the source lacks.
func (p *partition) passOver(ctx context.Context, offset int64) error {
	for {
		have, err := p.copy.peek(ctx)
		if err != nil || have == nil || have.Offset >= offset {
			return err
		}
		p.copy.pop()
		p.onlyCopy.add(have.Offset)
		needsNoSuccessor := have.Key == nil || have.Value == nil // Kafka's cleaner drops these
		if !p.compacted {
			needsNoSuccessor = have.Value == nil && p.pending.has(have.Key) // it has expired after its value
		}
		if needsNoSuccessor {
			p.pending.supersede(have.Key, have.Offset)
		} else {
			p.pending.add(have.Key, unmatched{offset: have.Offset})
		}
	}
}

// same also tells null from empty.
func same(a, b []byte) bool { return bytes.Equal(a, b) && (a == nil) == (b == nil) }

func differences(want *kgo.Record, have *records.Record) (fields []string) {
	if !same(want.Key, have.Key) {
		fields = append(fields, "key")
	}
	if !same(want.Value, have.Value) {
		fields = append(fields, "value")
	}
	if !slices.EqualFunc(want.Headers, have.Headers, func(a kgo.RecordHeader, b fragment.Header) bool { return a.Key == b.Key && same(a.Value, b.Value) }) {
		fields = append(fields, "headers")
	}
	timestamp := want.Timestamp.UnixMilli()
	if want.Attrs.TimestampType() < 0 { // Kafka's oldest format has none
		timestamp = -1
	}
	if timestamp != have.Timestamp {
		fields = append(fields, "timestamp")
	}
	return fields
}

// explain reports the records that only one side had. now is the source after they were read.
func (p *partition) explain(ctx context.Context, now source.Bounds) error {
	info, err := p.log.Info(ctx)
	if err = cmp.Or(now.Err, err); err != nil {
		return err
	}
	switch end := offsetOf(p.first.Tail); {
	case end > now.End && p.first.Importing:
		p.add(Different, "wpd ends at offset %d, and the source already at %d: it was truncated or created again", end, now.End)
	case end > now.End:
		p.add(EqualInPart, "not compared: offsets %d to %d, which only wpd has", now.End, end-1)
	case end > p.run.bounds[p.id].End && !p.first.Importing:
		p.add(Incomplete, "the source still grows, though wpd's topic is not a mirror's")
	}
	p.explainStart(now)
	start := offsetOf(info.First)
	sourceOnly, copyOnly := p.onlySource, p.onlyCopy
	if p.compacted || copyOnly.count > 0 && copyOnly.last >= now.Start {
		if err := p.findSuccessors(ctx, now, offsetOf(info.Tail)); err != nil {
			return err
		}
		sourceOnly, copyOnly = p.pending.unexplained()
		switch {
		case !p.compacted:
			sourceOnly = p.onlySource
		case p.onlySource.count > sourceOnly.count && p.onlySource.last >= max(offsetOf(info.Cleaning.To), start):
			sourceOnly.add(p.onlySource.last) // wpd's cleaner has not got that far
		}
		if p.pending.overflowed {
			p.add(Incomplete, "the sides are compacted too differently to check all keys; verify again when both are cleaned")
		}
	}
	// A trim removes a prefix, so it explains all of a side's missing records if it explains the last.
	explained := p.onlySource.count + p.onlyCopy.count
	if sourceOnly.count > 0 && sourceOnly.last >= start {
		p.add(Different, "wpd lacks %s", sourceOnly)
		explained -= sourceOnly.count
	}
	if copyOnly.count > 0 && copyOnly.last >= now.Start {
		p.add(Different, "the source lacks %s", copyOnly)
		explained -= copyOnly.count
	}
	if explained > 0 {
		p.add(EqualInPart, "not compared: records that one side has compacted or trimmed: %d", explained)
	}
	return nil
}

// explainStart reports the source's first records if wpd lacks them. A mirror follows the source's
// trims, so the source's start counts as it is now.
func (p *partition) explainStart(now source.Bounds) {
	was := p.run.bounds[p.id]
	start := offsetOf(p.first.First)
	last := min(start, was.Stable) - 1
	switch {
	case last < was.Start:
	case start <= now.Start:
		p.add(EqualInPart, "not compared: offsets %d to %d, which both sides have trimmed", was.Start, last)
	case !p.first.Expired.IsZero():
		p.add(EqualInPart, "not compared: offsets %d to %d, which the source has, and retention has trimmed in wpd", was.Start, last)
	default:
		p.add(Incomplete, "the source starts at offset %d, and wpd only at %d, though retention has not trimmed it", now.Start, start)
	}
}

// copyReader reads the offsets [next, end) of a partition in wpd. It skips what is trimmed meanwhile.
type copyReader struct {
	log       *wpd.Log
	next, end int64
	reader    *wpd.Reader
	record    records.Record
	peeked    bool
}

// peek returns the next record, or nil at the end.
func (c *copyReader) peek(ctx context.Context) (*records.Record, error) {
	for !c.peeked {
		if c.next >= c.end {
			return nil, nil
		}
		entry, err := c.read(ctx)
		if trimmed, ok := errors.AsType[*wpd.TrimmedError](err); ok {
			c.close()
			c.next = max(offsetOf(trimmed.First), c.next+1)
			continue
		}
		switch {
		case errors.Is(err, io.EOF) && offsetOf(c.reader.Position()) < c.end:
			return nil, fmt.Errorf("wpd's read has ended at offset %d, before %d", offsetOf(c.reader.Position()), c.end)
		case errors.Is(err, io.EOF):
			c.next = c.end
		case err != nil:
			return nil, fmt.Errorf("read wpd: %w", err)
		default:
			c.record = topicio.RecordOf(0, entry)
			c.next = c.record.Offset + 1
			c.peeked = true
		}
	}
	return &c.record, nil
}

func (c *copyReader) read(ctx context.Context) (wpd.Entry, error) {
	if c.reader == nil {
		// A Kafka consumer gets a large value as its chunks and its final entry.
		reader, err := c.log.Reader(ctx, wpd.From(wpd.LSN(c.next+1)), wpd.To(wpd.LSN(c.end+1)), api.AsStored, wpd.AllowIncomplete())
		if err != nil {
			return wpd.Entry{}, err
		}
		c.reader = reader
	}
	return c.reader.Next(ctx)
}

func (c *copyReader) pop() { c.peeked = false }

func (c *copyReader) close() {
	if c.reader != nil {
		_ = c.reader.Close() // it only frees memory
		c.reader = nil
	}
}
