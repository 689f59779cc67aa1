package postgres

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
)

// positionHeader holds the position of an entry's first byte.
const positionHeader = "position"

// walEntry is an entry of a WAL log. It never crosses the end of a segment.
type walEntry struct {
	lsn   wpd.LSN // 0: there is no such entry
	time  time.Time
	start Position
	data  []byte
}

func (e walEntry) end() Position { return e.start + Position(len(e.data)) }

func encodeWAL(start Position, data []byte) wpd.Entry {
	return wpd.Entry{Headers: []wpd.Header{{Key: positionHeader, Value: []byte(start.String())}}, Data: data}
}

// storedWAL is the log of one timeline, up to the tail that it had when it was opened.
type storedWAL struct {
	*timeline
	log  *logView
	last walEntry // the last readable entry
	end  Position // of that entry, or else Start
	// incomplete says that the timeline went on after end, or may have.
	incomplete bool
}

func (c *catalog) openWAL(ctx context.Context, t *timeline) (*storedWAL, error) {
	log, err := c.openLog(ctx, walLog(c.name, t.ID), t.Log)
	if err != nil {
		return nil, err
	}
	w := &storedWAL{timeline: t, log: log, end: t.Start}
	if log.tail > 1 {
		if w.last, err = w.firstIn(ctx, log.tail-1, log.tail); err == nil && w.last.lsn == 0 {
			w.incomplete = true
			w.last, err = w.seek(ctx, ^Position(0), 0)
		}
	}
	if w.last.lsn != 0 {
		w.end = w.last.end()
	}
	w.incomplete = w.incomplete || c.knownEnd(t.ID) > w.end
	return w, err
}

func (w *storedWAL) decode(e wpd.Entry) (walEntry, error) {
	if len(e.Headers) > 0 && e.Headers[0].Key == positionHeader {
		if start, err := ParsePosition(string(e.Headers[0].Value)); err == nil {
			return walEntry{e.LSN, e.Time, start, e.Data}, nil
		}
	}
	return walEntry{}, refuse(ErrConflict, "", "entry %d of log %s has no WAL position: another program wrote it", e.LSN, w.log.name)
}

// firstIn returns the first entry of [from, to) that is neither trimmed nor lost.
func (w *storedWAL) firstIn(ctx context.Context, from, to wpd.LSN) (walEntry, error) {
	if from >= to {
		return walEntry{}, nil
	}
	for e, err := range w.log.read(ctx, from, to, 1) {
		if trimmed, ok := errors.AsType[*wpd.TrimmedError](err); ok {
			return w.firstIn(ctx, max(trimmed.First, from+1), to)
		}
		if loss, ok := errors.AsType[*wpd.DataLossError](err); ok {
			return w.firstIn(ctx, max(loss.To, from+1), to)
		}
		if err != nil {
			return walEntry{}, fmt.Errorf("read %s: %w", w.log.name, err)
		}
		return w.decode(e)
	}
	return walEntry{}, nil
}

// seek returns the last readable entry that starts at or before p, or one that starts at most
// slack bytes before p. If all entries start later, it returns the first.
//
// Positions grow with LSNs, so a search needs no index that a crash could leave behind. Each probe may
// cost a request to the bucket. Every other probe interpolates, which is close under a steady load.
func (w *storedWAL) seek(ctx context.Context, p, slack Position) (walEntry, error) {
	if w.last.lsn != 0 && w.last.start <= p {
		return w.last, nil
	}
	low, err := w.firstIn(ctx, 1, w.log.tail)
	if err != nil || low.lsn == 0 || low.start > p {
		return low, err
	}
	high, highStart := w.log.tail, w.end // no readable entry from high on starts at or before p
	for probes := 0; high-low.lsn > 1 && p-low.start > slack; probes++ {
		share := 0.5
		if probes%2 == 0 && highStart > p {
			share = float64(p-slack/2-low.start) / float64(highStart-low.start)
		}
		mid := min(low.lsn+max(1, wpd.LSN(share*float64(high-low.lsn))), high-1)
		switch e, err := w.firstIn(ctx, mid, high); {
		case err != nil:
			return walEntry{}, err
		case e.lsn == 0:
			high = mid
		case e.start > p:
			high, highStart = mid, e.start
		default:
			low = e
		}
	}
	return low, nil
}

// copyWAL writes the bytes [from, to) of a timeline, and returns how far it got. Bytes from before
// the timeline began are its ancestors'. Missing bytes are an ErrGap.
func (c *catalog) copyWAL(ctx context.Context, out io.Writer, w *storedWAL, from, to Position) (Position, error) {
	if fork := w.parent(); from < w.Start && w.Start == fork.end && c.timeline(fork.timeline) != nil {
		parent, err := c.openWAL(ctx, c.timeline(fork.timeline))
		if err != nil {
			return from, err
		}
		if from, err = c.copyWAL(ctx, out, parent, from, min(to, w.Start)); err != nil {
			return from, err
		}
	}
	if from >= to {
		return from, nil
	}
	first, err := w.seek(ctx, from, c.segmentSize()/2)
	if err != nil {
		return from, err
	}
	if first.lsn == 0 {
		return from, c.gapError(w.ID, from, nil)
	}
	// Lost entries are no gap if the receiver has stored their bytes again.
	var loss error
	for entry, err := range w.log.read(ctx, first.lsn, w.log.tail, 0) {
		if errs.Has[*wpd.DataLossError](err) {
			loss = err
			continue
		}
		if err != nil {
			return from, fmt.Errorf("read %s: %w", w.log.name, err)
		}
		e, err := w.decode(entry)
		if err != nil {
			return from, err
		}
		if e.start > from {
			break
		}
		if end := min(e.end(), to); end > from {
			if _, err := out.Write(e.data[from-e.start : end-e.start]); err != nil {
				return from, err
			}
			from, loss = end, nil
		}
		if from == to {
			return from, nil
		}
	}
	return from, c.gapError(w.ID, from, loss)
}

func (c *catalog) gapError(timeline uint32, at Position, loss error) error {
	why := "it was lost, trimmed or never received"
	if loss != nil {
		why = loss.Error()
	}
	return refuse(ErrGap, "wpd pg status shows what can be restored; wpd pg restore --accept-gap ends recovery at the gap",
		"the WAL of database %s has a gap at %v on timeline %d: %s", c.name, at, timeline, why)
}

// reach returns how far recovery gets from a backup toward the end of target, and when that WAL was stored.
// If it stops early, gap says why. It finds gaps at the ends of logs and in the catalog; only reading all
// entries would find damage in between.
func (c *catalog) reach(ctx context.Context, b Backup, target *timeline) (end Position, at time.Time, gap, err error) {
	end, at = b.Start.segmentStart(c.segmentSize()), b.Finished
	for _, span := range append(target.ancestors[:len(target.ancestors):len(target.ancestors)], ancestor{target.ID, ^Position(0)}) {
		if span.end <= end {
			continue
		}
		t := c.timeline(span.timeline)
		if t == nil && span.timeline < b.Timeline {
			continue // the receiver began later, and stored the whole segment under its first timeline
		}
		if t == nil {
			return end, at, c.gapError(span.timeline, end, nil), nil
		}
		w, err := c.openWAL(ctx, t)
		if errors.Is(err, ErrGap) {
			return end, at, err, nil
		}
		if err != nil {
			return 0, at, nil, err
		}
		first, err := w.firstIn(ctx, 1, w.log.tail)
		if err != nil {
			return 0, at, nil, err
		}
		if t.Start > end || first.start > end || w.end < end {
			return end, at, c.gapError(t.ID, end, nil), nil
		}
		for _, g := range c.gaps {
			if g.Timeline == t.ID && g.To > end && g.From < span.end {
				before, err := w.seek(ctx, g.From, 0)
				return max(end, g.From), before.time, c.gapError(t.ID, g.From, nil), err
			}
		}
		if end = min(w.end, span.end); w.last.time.After(at) {
			at = w.last.time
		}
		if w.incomplete && end < span.end {
			return end, at, c.gapError(t.ID, end, nil), nil
		}
	}
	return end, at, nil, nil
}
