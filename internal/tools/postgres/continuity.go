package postgres

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pglogrepl"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// A server whose disk was rolled back, or a clone, has the same system identifier and timeline as the
// original, and other WAL. So the receiver asks for stored WAL again and compares it, before it
// confirms or stores anything, and before it fences another writer.
//
// It compares all that follows the slot's position, because a rollback takes the slot back too.
// A new slot says nothing, so it also compares the last entries: commits carry their time.

const (
	// recentEntries is how many entries are compared at least, not counting a segment's padding.
	recentEntries = 32
	// compareMax bounds the comparison behind a slot that is far back. Commits wait meanwhile.
	compareMax = 1 << 30
)

// errUnproven means that the server has removed the WAL that could show whether it continues the stored WAL.
var errUnproven = errors.New("the server has removed the WAL to compare")

// overlap is the stored WAL of a timeline that a server must also have.
type overlap struct {
	catalog  *catalog
	wal      *storedWAL
	from, to Position // equal if nothing is stored before to
	recent   walEntry // the first of the last entries
}

// overlapBefore returns what to compare before position to, if the server's slot is at confirmed.
func (c *catalog) overlapBefore(ctx context.Context, w *storedWAL, to, confirmed Position) (overlap, error) {
	o := overlap{catalog: c, wal: w, from: to, to: to}
	floor := max(w.Start, to-min(to, compareMax))
	for _, g := range c.gaps {
		if g.Timeline == w.ID && g.From < to {
			floor = max(floor, g.To)
		}
	}
	if floor >= to || w.last.lsn == 0 {
		return o, nil
	}
	e, err := w.seek(ctx, to-1, 0)
	if err != nil || e.lsn == 0 || e.start >= to {
		return o, err
	}
	for step, done := wpd.LSN(recentEntries), false; !done && e.start > floor; step *= 2 {
		// Padding is the same on every server.
		if done = len(bytes.TrimLeft(e.data, "\x00")) > 0; done {
			step = recentEntries
		}
		earlier, err := w.firstIn(ctx, e.lsn-min(step, e.lsn-1), e.lsn)
		if err != nil {
			return o, err
		}
		if earlier.lsn == 0 {
			break
		}
		e = earlier
	}
	o.recent, o.from = e, max(floor, min(e.start, confirmed))
	return o, nil
}

// divergence says where a server's WAL is not the stored WAL.
type divergence struct{ at Position }

func (d *divergence) Error() string { return fmt.Sprintf("the WAL differs at %v", d.at) }

// compare reads the server's WAL up to o.to. It returns a *divergence unless that equals the stored WAL.
func (o overlap) compare(ctx context.Context, in *walReader) error {
	if in.at >= o.to {
		return nil
	}
	first := o.recent
	if in.at < first.start {
		var err error
		if first, err = o.wal.seek(ctx, in.at, chunkBytes); err != nil {
			return err
		}
	}
	reported := time.Now()
	for entry, err := range o.wal.log.read(ctx, first.lsn, o.wal.last.lsn+1, 0) {
		if errs.Has[*wpd.DataLossError](err) {
			continue
		}
		if err != nil {
			return fmt.Errorf("read %s: %w", o.wal.log.name, err)
		}
		e, err := o.wal.decode(entry)
		if err != nil {
			return err
		}
		if err := in.skipTo(min(e.start, o.to)); err != nil {
			return err
		}
		for end := min(e.end(), o.to); in.at < end; {
			at := in.at
			data, err := in.take(end - at)
			if err != nil {
				return err
			}
			if !bytes.HasPrefix(e.data[at-e.start:], data) {
				if same, err := o.catalog.equalsFiltered(ctx, o.wal, at, data); !same {
					return cmp.Or[error](err, &divergence{at})
				}
			}
		}
		if in.at == o.to {
			return nil
		}
		if time.Since(reported) > statusEvery { // position 0 confirms nothing, and keeps wal_sender_timeout away
			if err := in.report(ctx, pglogrepl.StandbyStatusUpdate{}); err != nil {
				return err
			}
			reported = time.Now()
		}
	}
	return in.skipTo(o.to)
}

// checkLink is for stored WAL that ends with a segment which the server has removed. The server's next
// record must complete the last stored one, or point to it. The reader is at o.to before and afterwards.
func (c *catalog) checkLink(ctx context.Context, o overlap, in *walReader) error {
	from := o.recent.start.segmentStart(walPageDefault)
	records := newRecordChecker(c.segmentSize(), from)
	records.allowMinimal = true
	end, err := c.copyWAL(ctx, &records, o.wal, from, o.to)
	noRecordBegins := end == o.to && records.first == 0 && records.got == 0
	if errs.Has[*Error](err) || noRecordBegins {
		return errUnproven
	}
	if err != nil {
		return err
	}
	var held []byte
	for records.valid <= o.to {
		data, err := in.take(chunkBytes)
		if err != nil {
			return err
		}
		if _, err := records.Write(data); err != nil {
			return &divergence{o.to}
		}
		held = append(held, data...)
	}
	in.at = o.to
	in.data = append(held, in.data...)
	return nil
}

func (r *receiver) diverged(timeline uint32, at Position) error {
	return refuse(ErrConflict, "if the server's disk was rolled back, replace it with wpd pg restore --failover; or store it under another name",
		"the server's WAL at %v on timeline %d is not the WAL that database %s has stored", at, timeline, r.Name)
}
