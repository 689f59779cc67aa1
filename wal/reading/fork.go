package reading

import (
	"context"
	"errors"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/chains"
)

// sharedRows is rows for an LSN in a shared extent. A row that reaches beyond the extent is cut
// short, and its length is reduced in proportion.
func (s *Service) sharedRows(ctx context.Context, l *Log, x fragment.SharedExtent, lsn fragment.LSN, most int) (place, []fragment.Row, error) {
	at := place{attachment: segment.Stay{Log: x.Log, Attachment: x.Attachment, First: x.First}, to: x.End, key: x.Key, fork: l.id}
	rows, err := s.rowsAt(ctx, &at, x.Epoch, lsn, most)
	if len(rows) == 0 || rows[0].Lost {
		if err := s.unlessTrimmed(l, lsn); err != nil {
			return place{}, nil, err
		}
	}
	switch {
	case err != nil:
		return place{}, nil, chains.StoreError(err, "look up LSN %d of log %d", lsn, l.id)
	case len(rows) == 0 && at.view.Sealed == nil:
		return at, nil, nil // the chain's writer may not know yet that its create has succeeded
	case len(rows) == 0:
		return at, []fragment.Row{{First: lsn, Count: uint64(x.End - lsn), Lost: true}}, nil
	}
	rows = slices.DeleteFunc(slices.Clone(rows), func(r fragment.Row) bool { return r.First >= x.End })
	if last := &rows[len(rows)-1]; last.End() > x.End {
		at.whole = *last
		last.Count = uint64(x.End - last.First)
		last.Length = uint32(uint64(last.Length) * last.Count / at.whole.Count)
	}
	return at, rows, nil
}

// stored returns a row as its index has it.
func (at place) stored(row fragment.Row) fragment.Row {
	if at.whole.Count > 0 && at.whole.First == row.First {
		return at.whole
	}
	return row
}

// forFork returns what belongs to the reading fork of a slice of a shared extent. The batches keep the
// stamps of the log that stored them: see stream.fill.
func (at place) forFork(slice segment.Slice) (own segment.Slice) {
	if at.fork == 0 {
		return slice
	}
	own.Batches = slice.Batches
	if beyond := slices.IndexFunc(own.Batches, func(b fragment.Batch) bool { return b.From() >= at.to }); beyond >= 0 {
		own.Batches = own.Batches[:beyond]
	}
	for _, d := range slice.Damage {
		if d.To = min(d.To, at.to); d.From < d.To {
			own.Damage = append(own.Damage, d)
		}
	}
	return own
}

// sharedBytes adds up the rows of one of a fork's shared extents, from an LSN on.
func (s *Service) sharedBytes(ctx context.Context, l *Log, x fragment.SharedExtent, from fragment.LSN) (bytes uint64, err error) {
	for lsn := max(from, x.First); lsn < x.End; {
		_, rows, err := s.rows(ctx, l, lsn, measuredRowsMax)
		if trimmed, ok := errors.AsType[*api.TrimmedError](err); ok {
			bytes, lsn = 0, trimmed.First
			continue
		}
		if err != nil || len(rows) == 0 {
			return bytes, err
		}
		for _, r := range rows {
			bytes, lsn = bytes+uint64(r.Length), r.End()
		}
	}
	return bytes, nil
}
