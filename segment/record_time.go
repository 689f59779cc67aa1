package segment

import (
	"context"
	"errors"
	"math"

	"github.com/wpd-io/wpd/fragment"
)

// addRecordTimes extends the states at the end of a cut by the bounds of its rows. It uses only the
// index before and the rows, so that a rebuilt index is identical byte for byte.
func addRecordTimes(x *fragment.Index) {
	for _, l := range x.Logs {
		if i, ok := searchStates(x.States, l.Log); ok {
			x.States[i].RecordTimes = x.States[i].RecordTimes.Add(l.Rows)
		}
	}
	for i := range x.States {
		s := &x.States[i]
		if s.RecordTimes.End() < s.End { // a sum may have brought back those of an attachment's start
			s.RecordTimes = nil
		}
	}
}

// RecordTimes bounds the timestamps of a log up to its durable end on this chain.
func (w *Writer) RecordTimes(log fragment.LogID) fragment.TimeSteps {
	s, _ := w.State(log)
	return withOpenRows(w, s)
}

// withOpenRows returns the record times of a state, extended by the rows that are in no cut.
func withOpenRows(o Open, s fragment.LogState) fragment.TimeSteps {
	if s.RecordTimes.End() >= s.End {
		return s.RecordTimes
	}
	return s.RecordTimes.Add(o.Rows(Stay{Log: s.Log, Attachment: s.Attachment}, s.RecordTimes.End(), math.MaxInt32/2))
}

// SkipEarlier skips the cuts in which all records of a log, from an LSN on, have a timestamp below
// millis. It returns the LSN behind them, which may lie beyond the attachment. It bisects the cuts
// as Rows does, so Rows then finds its indexes in the cache. Errors: ErrStale; the store's.
func (r *Reader) SkipEarlier(ctx context.Context, v View, k Stay, from fragment.LSN, millis int64) (fragment.LSN, error) {
	if v.Open != nil && len(v.Open.Rows(k, from, 1)) > 0 {
		return from, nil
	}
	cuts, next := v.cuts(), from
	for lo, hi := 0, len(cuts); lo < hi; {
		mid := (lo + hi) / 2
		x, err := r.rowsAt(ctx, v, cuts[:mid+1], k, from)
		if errors.Is(err, fragment.ErrCorrupt) {
			hi = mid // a lost index allows no skip, and Rows reports it
			continue
		} else if err != nil {
			return 0, err
		}
		if s, _ := x.State(k.Log); s.End <= from || s.RecordTimes.Bound(from, s.End).Millis() < millis {
			lo, next = mid+1, max(next, s.End)
		} else {
			hi = mid
		}
	}
	return next, nil
}
