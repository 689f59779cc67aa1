package mirror

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/release"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/records"
)

// A source that is wpd may have large values. The mirror records their spans in the copy as their writers did in the
// source, so that no trim cuts through one. A span is opened before its records are imported. If the mirror stops, the
// span expires at the copy's tail, and the final entry tells the next mirror where the value begins.

// WithValueParts returns the options of a client to which a source that is wpd sends the parts of large values.
func WithValueParts(opts []kgo.Opt) []kgo.Opt {
	return append(slices.Clip(opts), kgo.SoftwareNameAndVersion(largevalue.MirrorSoftware, release.Number))
}

// valueSpans are the spans that a partition has opened and not closed.
type valueSpans struct {
	open  map[largevalue.ID]openSpan // none that was not renewed for largevalue.IdleMax outlasts the next value
	ended []endedSpan                // by LSN; the writer has not acknowledged their final entries
}

type openSpan struct {
	first   fragment.LSN
	renewed time.Time
}

type endedSpan struct {
	value largevalue.Value
	last  fragment.LSN
}

// openValueSpans is called before a batch is imported.
func (p *partition) openValueSpans(ctx context.Context, b fetch.Batch) error {
	if p.id.Number > 0 { // only a topic's first partition can have values
		return nil
	}
	return p.t.m.converter.EachIfLargeValues(b, func(r records.Record) error {
		lsn := fetch.LSN(r.Offset)
		if lsn < p.writer.Next() {
			return nil
		}
		if chunk, ok := largevalue.ChunkOf(r.Headers); ok {
			return p.noteChunk(ctx, chunk, lsn)
		}
		if value, ok := largevalue.Of(r.Headers); ok {
			return p.noteFinalEntry(ctx, value, lsn)
		}
		return nil
	})
}

func (p *partition) noteChunk(ctx context.Context, chunk largevalue.Chunk, lsn fragment.LSN) error {
	span, known := p.values.open[chunk.ID]
	switch {
	case chunk.Index == 0:
		return p.openValueSpan(ctx, chunk.ID, lsn)
	case known && time.Since(span.renewed) > largevalue.IdleMax/4:
		return p.openValueSpan(ctx, chunk.ID, span.first)
	}
	return nil
}

func (p *partition) noteFinalEntry(ctx context.Context, value largevalue.Value, lsn fragment.LSN) error {
	if _, known := p.values.open[value.ID]; !known && value.NeedsSpan(lsn) {
		if err := p.openValueSpan(ctx, value.ID, value.First); err != nil {
			return err
		}
	}
	delete(p.values.open, value.ID)
	p.values.ended = append(p.values.ended, endedSpan{value, lsn})
	return nil
}

func (p *partition) openValueSpan(ctx context.Context, id largevalue.ID, first fragment.LSN) error {
	if err := p.setValueSpan(ctx, largevalue.Span{Log: p.log, Value: id.Short(), First: first, Open: true}); err != nil {
		return err
	}
	if p.values.open == nil {
		p.values.open = make(map[largevalue.ID]openSpan)
	}
	maps.DeleteFunc(p.values.open, func(_ largevalue.ID, x openSpan) bool { return time.Since(x.renewed) > largevalue.IdleMax })
	p.values.open[id] = openSpan{first: first, renewed: time.Now()}
	return nil
}

// closeValueSpans closes the spans whose final entries are durable.
func (p *partition) closeValueSpans(ctx context.Context) error {
	for len(p.values.ended) > 0 && p.values.ended[0].last < p.writer.Acknowledged() {
		x := p.values.ended[0]
		closed := largevalue.Span{Log: p.log, Value: x.value.ID.Short()}
		if x.value.NeedsSpan(x.last) {
			closed.First, closed.Last = x.value.First, x.last
		}
		if err := p.setValueSpan(ctx, closed); err != nil {
			return err
		}
		p.values.ended = p.values.ended[1:]
	}
	return nil
}

func (p *partition) setValueSpan(ctx context.Context, x largevalue.Span) error {
	logs := p.t.m.cfg.Client.Service()
	if err := call(ctx, p.t.m.calls, func() error { return logs.SetValueSpan(ctx, x) }); err != nil {
		return fmt.Errorf("protect a large value from trims: %w", err)
	}
	return nil
}
