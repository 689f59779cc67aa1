package reading

import (
	"context"
	"errors"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/chains"
)

// searchRowsMax bounds the rows that one step of a search by timestamp returns.
const searchRowsMax = 4096

// RowsByRecordTime is wal.Service.RowsByRecordTime.
func (s *Service) RowsByRecordTime(ctx context.Context, l *Log, from, to fragment.LSN, millis int64) (next fragment.LSN, rows []fragment.Row, err error) {
	search := func(m *fsm.Log) (err error) {
		next = max(from, m.Start())
		rows = nil
		if m.Base.Holds(next) {
			if rows, err = s.cleanedRows(ctx, l, m, next, millis, searchRowsMax); err != nil {
				return err
			}
			if len(rows) > 0 {
				next = max(next, rows[0].First)
				return nil
			}
		}
		if next, err = s.skipEarlier(ctx, m, from, to, millis); err != nil {
			return chains.StoreError(err, "search log %d by time from LSN %d", l.id, from)
		}
		if next < to {
			_, rows, err = s.rows(ctx, l, next, searchRowsMax)
		}
		return err
	}
	err = s.meta.RetryStale(ctx, func() error { return s.withLog(l, search) })
	return next, slices.Clone(rows), err // the index is shared
}

// skipEarlier skips trimmed entries, and the extents and cuts whose timestamps are all below millis.
func (s *Service) skipEarlier(ctx context.Context, m *fsm.Log, lsn, to fragment.LSN, millis int64) (fragment.LSN, error) {
	for lsn = max(lsn, m.First); lsn < to; {
		extents := extentsFrom(m, lsn)
		if len(extents) == 0 {
			break
		}
		n, err := s.earlierExtents(ctx, extents[:len(extents)-1], lsn, millis)
		if err != nil {
			return 0, err
		}
		x := extents[n]
		if n > 0 {
			lsn = extents[n-1].End
		}
		view, _, err := s.readable(ctx, x.Epoch)
		if err != nil {
			return 0, err
		}
		lsn, err = s.reader.SkipEarlier(ctx, view.View, segment.Stay{Log: x.Log, Attachment: x.Attachment, First: x.First}, lsn, millis)
		if err != nil || x.End == 0 || lsn < x.End {
			return lsn, err
		}
		lsn = x.End
	}
	return lsn, nil
}

// earlierExtents returns how many of some ended extents have only timestamps below millis, from lsn on.
// It bisects them, because a log takes its record times along to its next chain.
func (s *Service) earlierExtents(ctx context.Context, extents []fragment.SharedExtent, lsn fragment.LSN, millis int64) (int, error) {
	lo := 0
	for hi := len(extents); lo < hi; {
		mid := (lo + hi) / 2
		x := extents[mid]
		view, _, err := s.readable(ctx, x.Epoch)
		if err != nil {
			return 0, err
		}
		state, _, err := s.reader.State(ctx, view.View, x.Log)
		if err != nil && !errors.Is(err, fragment.ErrCorrupt) { // a lost index allows no skip
			return 0, err
		}
		if state.RecordTimes.Bound(lsn, x.End).Millis() < millis {
			lo, lsn = mid+1, x.End
		} else {
			hi = mid
		}
	}
	return lo, nil
}

// extentsFrom returns the extents of a log, shared or not, from the one that holds lsn on. The End of the last own one is 0.
func extentsFrom(m *fsm.Log, lsn fragment.LSN) []fragment.SharedExtent {
	all := slices.Clone(m.Fork.From(lsn))
	own := m.AllExtents()
	for i, x := range own {
		var end fragment.LSN
		if i+1 < len(own) {
			end = own[i+1].First
		}
		if end == 0 || end > lsn {
			all = append(all, fragment.SharedExtent{Log: m.ID, Epoch: x.Epoch, Attachment: x.Attachment, First: x.First, End: end})
		}
	}
	return all
}
