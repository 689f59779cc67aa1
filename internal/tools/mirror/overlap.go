package mirror

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/tools/mirror/fetch"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/records"
)

// overlap is the end of a copy, from its last record on. A truncation that has cut into the copied offsets has also
// replaced these. Unlike a leader epoch, this needs no state, and works for a wpd that was recovered from a backup.
type overlap struct {
	from, to int64
	last     *fingerprint // nil if the copy has no record
	appended time.Time    // of last
	lost     int64        // how many offsets before to cannot be compared, because the copy has lost the first of them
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

func (o *overlap) setLast(r records.Record, appended time.Time) error {
	o.last = new(fingerprintOf(r))
	o.appended = appended
	o.from = r.Offset
	o.to = max(o.to, r.Offset+1) // another mirror may be writing
	return nil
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
	o := &overlap{from: end, to: end}
	err = p.readCopy(ctx, wpd.Last(1), o.setLast)
	if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
		err = p.readBeforeLoss(ctx, o, loss)
	}
	if err != nil {
		return fmt.Errorf("read the copy's last record: %w", err)
	}
	p.overlap = o
	return nil
}

// readCopy calls f with the copy's records from a position on, until f fails or returns errEnough. It begins anew after
// an error that can pass.
func (p *partition) readCopy(ctx context.Context, from wpd.Position, f func(r records.Record, appended time.Time) error) error {
	return call(ctx, p.t.m.reads, func() error {
		log, err := p.lookUp(ctx)
		if err != nil {
			return err
		}
		r, err := log.Reader(ctx, from, wpd.Linearizable(), api.AsStored, wpd.AllowIncomplete(), wpd.OnWarning(func(error) {}))
		if err != nil {
			return err
		}
		defer r.Close()
		for {
			e, err := r.Next(ctx)
			if err == nil {
				err = f(records.View(0, e.LSN, e.Time, fragment.Entry{Headers: e.Headers, Data: e.Data}), e.Time)
			}
			if errors.Is(err, io.EOF) || errors.Is(err, errEnough) {
				return nil
			}
			if err != nil {
				return err
			}
		}
	})
}

// errEnough ends a read early, and is no failure.
var errEnough = errors.New("no more records are needed")

// errUnproven says that the source does not confirm the copy's last record. Compaction may explain that.
var errUnproven = errors.New("the end of the copy differs from the source")

// overlapCheck compares the batches of one fetch.Consume with an overlap.
type overlapCheck struct {
	cleaning cleaning
	next     int64 // the offset after the batches that have passed
	to       int64
	expected *fingerprint
	differs  int64 // the offset of an errUnproven
}

// begin leaves out what the source has trimmed.
func (o *overlap) begin(start int64, c cleaning) *overlapCheck {
	check := &overlapCheck{cleaning: c, next: max(o.from, start), to: o.to - o.lost}
	if o.from >= start {
		check.expected = o.last
	}
	return check
}

// pass takes the next batch. Errors: ErrDiverged, errUnproven.
func (c *overlapCheck) pass(converter *fetch.Converter, b fetch.Batch) error {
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
	switch {
	case c.expected == nil || c.expected.offset >= b.Next:
		return nil
	case c.expected.offset >= b.First && !b.Cleaned: // a marker or an aborted record has its offset
		return rewritten(c.expected.offset)
	}
	return c.unproven(c.expected.offset)
}

func (c *overlapCheck) compare(r records.Record) error {
	switch {
	case c.expected == nil:
		return c.unproven(r.Offset)
	case c.expected.offset != r.Offset:
		return c.unproven(c.expected.offset)
	case *c.expected != fingerprintOf(r):
		return rewritten(r.Offset)
	}
	c.expected = nil
	return nil
}

func (c *overlapCheck) unproven(offset int64) error {
	c.differs = offset
	return errUnproven
}

func rewritten(offset int64) error {
	return fmt.Errorf("%w: the two differ at offset %d, so the source was truncated and has grown again", ErrDiverged, offset)
}
