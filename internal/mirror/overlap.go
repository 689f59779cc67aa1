package mirror

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/frontend/kafka/records"
	"github.com/wpd-io/wpd/internal/mirror/batches"
	"github.com/wpd-io/wpd/internal/readopts"
)

// cleanedOverlap is how many records are compared if compaction may have removed some at the source.
const cleanedOverlap = 32

// overlap is the end of a copy, from its last record on. A truncation that has cut into the copied offsets has also
// replaced these. Unlike a leader epoch, this needs no state, and works for a wpd that was recovered from a backup.
type overlap struct {
	from, to int64
	records  []fingerprint // by offset
}

type fingerprint struct {
	offset int64
	sum    [sha256.Size]byte
}

func fingerprintOf(r records.Record) fingerprint {
	h := sha256.New()
	number := func(n int64) { h.Write(binary.AppendVarint(nil, n)) }
	field := func(b []byte) {
		if b == nil {
			number(-1)
			return
		}
		number(int64(len(b)))
		h.Write(b)
	}
	number(r.Timestamp)
	field(r.Key)
	field(r.Value)
	for _, header := range r.Headers {
		field(append([]byte{}, header.Key...))
		field(header.Value)
	}
	return fingerprint{r.Offset, [sha256.Size]byte(h.Sum(nil))}
}

// readOverlap brings p.overlap up to the copy's end.
func (p *partition) readOverlap(ctx context.Context) error {
	if p.overlap != nil && p.overlap.to == p.position() {
		return nil
	}
	var end int64
	var err error
	switch {
	case p.writer == nil:
		end, err = p.tail(ctx)
	case p.writer.Time() == 0 && p.id.Number > 0:
		// It has no record yet. Partition 0 is read anyway, so that a token which may not read fails at once.
		p.overlap = &overlap{from: p.position(), to: p.position()}
		return nil
	default:
		end, err = p.position(), p.writer.Flush(ctx)
	}
	if err != nil {
		return err
	}
	count := uint64(1)
	if cleaningOf(p.t.m.view.Load().topics[p.id.Topic]).enabled {
		count = cleanedOverlap
	}
	o := &overlap{from: end, to: end}
	err = call(ctx, p.t.m.reads, func() (err error) {
		o.records, err = p.readLast(ctx, count)
		return err
	})
	if err != nil {
		return fmt.Errorf("read the copy's last records: %w", err)
	}
	if n := len(o.records); n > 0 {
		o.from = o.records[0].offset
		o.to = max(end, o.records[n-1].offset+1) // another mirror may be writing
	}
	p.overlap = o
	return nil
}

func (p *partition) readLast(ctx context.Context, count uint64) (last []fingerprint, _ error) {
	log, err := p.lookUp(ctx)
	if err != nil {
		return nil, err
	}
	r, err := log.Reader(ctx, wpd.Last(count), wpd.Linearizable(), readopts.AsStored, wpd.OnWarning(func(error) {}))
	if err != nil {
		return nil, err
	}
	defer r.Close()
	for {
		e, err := r.Next(ctx)
		if errors.Is(err, io.EOF) {
			return last, nil
		}
		if err != nil {
			return nil, err
		}
		last = append(last, fingerprintOf(records.View(0, e.LSN, e.Time, fragment.Entry{Headers: e.Headers, Data: e.Data})))
	}
}

// overlapCheck compares the batches of one fetch.Consume with an overlap.
type overlapCheck struct {
	cleaning cleaning
	next     int64 // the offset after the batches that have passed
	to       int64
	expected []fingerprint
}

// begin leaves out what the source has trimmed.
func (o *overlap) begin(start int64, c cleaning) *overlapCheck {
	check := &overlapCheck{cleaning: c, next: max(o.from, start), to: o.to, expected: o.records}
	for len(check.expected) > 0 && check.expected[0].offset < start {
		check.expected = check.expected[1:]
	}
	return check
}

// pass takes the next batch. Errors: ErrDiverged.
func (c *overlapCheck) pass(converter *batches.Converter, b batches.Batch) error {
	from := c.next
	c.next = b.Next
	if from >= c.to {
		return nil
	}
	if !b.Hidden {
		err := converter.Each(b, func(r records.Record) error {
			if r.Offset < from || r.Offset >= c.to {
				return nil
			}
			return c.compare(r)
		})
		if err != nil {
			return err
		}
	}
	return c.passAbsent(b.Next)
}

// compare allows either side of a compacted topic to lack a record.
func (c *overlapCheck) compare(r records.Record) error {
	if err := c.passAbsent(r.Offset); err != nil {
		return err
	}
	if len(c.expected) == 0 || c.expected[0].offset != r.Offset {
		if c.cleaning.enabled {
			return nil
		}
		return rewritten(r.Offset)
	}
	if c.expected[0] != fingerprintOf(r) {
		return rewritten(r.Offset)
	}
	c.expected = c.expected[1:]
	return nil
}

// passAbsent takes it that the source lacks the records which are still expected before an offset.
func (c *overlapCheck) passAbsent(before int64) error {
	for len(c.expected) > 0 && c.expected[0].offset < before {
		if !c.cleaning.enabled {
			return rewritten(c.expected[0].offset)
		}
		c.expected = c.expected[1:]
	}
	return nil
}

func rewritten(offset int64) error {
	return fmt.Errorf("%w: the two differ at offset %d, so the source was truncated and has grown again", ErrDiverged, offset)
}
