package retention

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/largevalue"
)

// rowsAtOnce is how many rows of an index are asked for together.
const rowsAtOnce = 1024

// known is what a pass has learned about a log. It holds facts about entries, so it stays
// true when the log's limits, holds or writer change.
type known struct {
	// No entry from the LSN oldest on expires by age before one of the time oldestTime does.
	oldest     fragment.LSN
	oldestTime fragment.Micros
	size       span
	base       fragment.LogID // a cleaning outdates the rest
	// keptValue is the version of the log's configuration, if a large value has made the last pass trim less. Else it is 0.
	keptValue uint64
}

// span is a run of batches: those that end in (from, to].
type span struct {
	from, to fragment.LSN
	bytes    uint64 // of the readable ones
	first    uint64 // bytes of the first batch; 0: not known
}

// trimmer finds the trim point of one log in one pass.
type trimmer struct {
	logs   Logs
	log    *fsm.Log
	level  api.Level
	now    fragment.Micros
	cutoff fragment.Micros // entries before this time expire; 0: none does
	known

	metLoss bool // the trim point depends on lost entries
	exceeds bool // the log exceeds a limit
	settled bool // it is empty or held at its start, so time alone lets nothing expire
}

// nextDue returns when point may give another answer, although the log's record and tail stay the same.
func (t *trimmer) nextDue() fragment.Micros {
	age := t.log.Config.RetentionAge
	switch {
	case t.exceeds, t.metLoss: // the trim may fail, and lost objects may be put back
		return Always
	case age == 0, t.settled:
		return Never
	case t.log.Start() < t.oldest, TimeAhead(t.oldestTime, t.now):
		return Always
	}
	return t.oldestTime + min(age, Never-t.oldestTime)
}

// point returns the first LSN to keep. A large value expires with its final entry.
func (t *trimmer) point(ctx context.Context) (fragment.LSN, error) {
	before, err := t.byLimits(ctx)
	t.exceeds = before > t.log.Start()
	_, partition := fsm.SplitPartition(t.log.Name)
	if err != nil || !t.exceeds || partition > 0 { // only a topic's first partition can have values
		return before, err
	}
	start, err := largevalue.Start(ctx, t.logs, t.log.ID, before)
	if err != nil {
		return 0, err
	}
	start = t.log.TrimPoint(max(start, t.log.Start()))
	t.keptValue = 0
	if start < before {
		t.keptValue = t.log.ConfigVersion
	}
	return start, nil
}

// byLimits returns the first LSN that the log's limits and holds keep.
func (t *trimmer) byLimits(ctx context.Context) (fragment.LSN, error) {
	first, limit := t.log.Start(), t.log.Config.RetentionBytes
	// A remembered time in the future is from a pass during which the clock was wrong.
	aged := t.cutoff > 0 && (first < t.oldest || t.oldestTime < t.cutoff || TimeAhead(t.oldestTime, t.now))
	hold, held := t.log.TrimLimit()
	t.settled = held && hold.From == first
	if !aged && limit == 0 || t.settled {
		return first, nil
	}
	tail, _, err := t.logs.Tail(ctx, t.log.ID, t.level)
	t.settled = tail <= first
	if err != nil || t.settled {
		return first, err
	}
	end := tail
	if held {
		end = min(end, hold.From)
	}
	before := first
	if aged {
		if before, err = t.byAge(ctx, tail); err != nil {
			return 0, err
		}
		before = min(before, end)
	}
	if limit == 0 {
		return before, nil
	}
	return t.bySize(ctx, before, end, tail)
}

// byAge returns the first entry that has not expired, and notes its time. Lost entries have
// no time: they expire only with a later entry.
func (t *trimmer) byAge(ctx context.Context, tail fragment.LSN) (fragment.LSN, error) {
	stream, err := t.logs.Read(ctx, api.ReadRequest{Log: t.log.ID, From: api.FromTime, Time: t.cutoff, Limit: 1, Uncommitted: true})
	if err != nil {
		return 0, err
	}
	defer stream.Close()
	t.oldest, t.oldestTime = stream.Position(), t.cutoff
	for lsn := t.oldest; lsn < tail; {
		rows, err := t.rows(ctx, lsn, 1)
		if err != nil {
			return 0, err
		}
		row := rows[0]
		if row.Lost {
			lsn = row.End()
			t.metLoss = true
			continue
		}
		t.oldestTime = row.TimeMin
		if row.TimeMin < t.cutoff { // the index has no time for an entry within a slice
			chunk, err := stream.Next(ctx)
			switch {
			case err == nil:
				t.oldestTime = chunk.Batches[0].Time()
			case isLoss(err):
				t.oldestTime = row.TimeMax
				t.metLoss = true
			default:
				return 0, err
			}
		}
		break
	}
	if TimeAhead(t.oldestTime, t.now) {
		return t.byStoredTime(ctx, tail)
	}
	return t.oldest, nil
}

// bySize returns the highest LSN in [before, end] that leaves the log at least as large as
// its limit. It measures only what was appended and what is trimmed since the last pass.
func (t *trimmer) bySize(ctx context.Context, before, end, tail fragment.LSN) (fragment.LSN, error) {
	s, limit := &t.size, t.log.Config.RetentionBytes
	beginsInValue := t.keptValue == t.log.ConfigVersion && t.log.Start() < s.from && s.from <= end
	recount := s.from != t.log.Start() && !beginsInValue || s.to < before
	if recount {
		*s = span{from: before, to: before}
	}
	added := walk{end: s.to, budget: math.MaxUint64}
	if err := t.advance(ctx, &added, tail); err != nil {
		return 0, err
	}
	s.to, s.bytes = added.end, s.bytes+added.bytes

	lost := false
	drop := func(to fragment.LSN, budget uint64) error {
		gone := walk{end: s.from, budget: budget, dropping: true}
		err := t.advance(ctx, &gone, to)
		s.from, s.bytes, s.first, lost = gone.end, s.bytes-min(gone.bytes, s.bytes), gone.next, lost || gone.lost
		return err
	}
	if before > s.from {
		if err := drop(before, math.MaxUint64); err != nil {
			return 0, err
		}
	}
	if s.bytes >= limit && s.bytes-limit >= max(s.first, 1) {
		if err := drop(end, s.bytes-limit); err != nil {
			return 0, err
		}
	}
	point := s.from
	t.metLoss = t.metLoss || added.lost || lost
	if lost { // the sum is no longer exact
		*s = span{}
		if !recount { // it may even be too high: an earlier pass counted rows that are lost now
			return t.bySize(ctx, before, end, tail)
		}
	}
	return point, nil
}

// walk passes a log's batches, oldest first, as long as they fit into a budget of bytes.
type walk struct {
	budget uint64
	// dropping says that the batches are to be trimmed. Damage within a slice has no known
	// size: it then counts as the whole slice, and otherwise as nothing. Both keep more.
	dropping bool

	end   fragment.LSN // how far it got
	bytes uint64       // of the batches that end up to there
	next  uint64       // bytes of the batch that did not fit; 0: all did
	lost  bool         // it passed lost entries
}

// fits reports whether the budget allows so many more bytes, and stops the walk if not.
func (w *walk) fits(bytes uint64) bool {
	if bytes > w.budget-w.bytes {
		w.next = bytes
	}
	return w.next == 0
}

// advance continues a walk up to an LSN. It reads a slice only if the walk begins or ends inside of it.
func (t *trimmer) advance(ctx context.Context, w *walk, to fragment.LSN) error {
	for w.end < to {
		rows, err := t.rows(ctx, w.end, rowsAtOnce)
		if err != nil {
			return err
		}
		for i, row := range rows {
			if i > 0 && row.First != w.end {
				break // the next lookup says what lies in between
			}
			switch length := uint64(row.Length); {
			case row.Lost:
				w.end = min(row.End(), to)
				w.lost = true
			case row.First == w.end && row.End() <= to && length <= w.budget-w.bytes:
				w.end = row.End()
				w.bytes += length
			case t.log.Base.Holds(w.end): // a block of the base counts as one batch
				if w.fits(length) {
					w.end = min(row.End(), to)
					if row.End() <= to {
						w.bytes += length
					}
				}
			case row.Count == 1:
				w.next = length
			default:
				if err := t.advanceInSlice(ctx, w, min(row.End(), to), length); err != nil {
					return err
				}
			}
			if w.next > 0 || w.end == to {
				return nil
			}
		}
	}
	return nil
}

// advanceInSlice continues a walk batch by batch, up to an LSN in the same slice.
func (t *trimmer) advanceInSlice(ctx context.Context, w *walk, to fragment.LSN, sliceBytes uint64) error {
	stream, err := t.logs.Read(ctx, api.ReadRequest{Log: t.log.ID, From: api.FromLSN, Value: uint64(w.end), To: to, Uncommitted: true})
	if err != nil {
		return err
	}
	defer stream.Close()
	for w.end < to {
		chunk, err := stream.Next(ctx)
		switch {
		case isLoss(err):
			if w.dropping {
				if !w.fits(sliceBytes) {
					return nil
				}
				w.bytes += sliceBytes
			}
			w.end, w.lost = min(stream.Position(), to), true
		case errors.Is(err, io.EOF):
			return t.missing(w.end)
		case err != nil:
			return err
		}
		for _, b := range chunk.Batches {
			if !w.fits(uint64(b.Len())) {
				return nil
			}
			if w.end = min(b.To(), to); b.To() <= to {
				w.bytes += uint64(b.Len())
			}
		}
	}
	return nil
}

// rows returns at least one row, beginning with the one that holds a durable LSN.
func (t *trimmer) rows(ctx context.Context, from fragment.LSN, most int) ([]fragment.Row, error) {
	rows, err := t.logs.Rows(ctx, t.log.ID, from, most)
	if err == nil && len(rows) == 0 {
		err = t.missing(from)
	}
	return rows, err
}

func (t *trimmer) missing(lsn fragment.LSN) error {
	return fmt.Errorf("%w: this node does not find LSN %d, which is durable", api.ErrUnavailable, lsn)
}

func isLoss(err error) bool {
	return errs.Has[*api.DataLossError](err)
}
