package offline

import (
	"context"
	"errors"
	"iter"

	"github.com/wpd-io/wpd/fragment"
)

// ReaderEntry is an entry of a log. Its data is valid until the next entry is asked for.
type ReaderEntry struct {
	LSN  fragment.LSN
	Time fragment.Micros // of its append
	fragment.Entry
}

// ErrStopped is for a visit or a Take that wants no more parts.
var ErrStopped = errors.New("the caller has stopped")

// Entries yields the entries of an internal log in the LSNs [from, to), such as those of a snapshot. Such a log has no
// transactions and no cleaned part. It goes on after an *api.DataLossError.
func (r *Reader) Entries(ctx context.Context, log fragment.LogID, from, to fragment.LSN) iter.Seq2[ReaderEntry, error] {
	return func(yield func(ReaderEntry, error) bool) {
		err := r.plain(ctx, r.Scan, []ReadRange{{log, from, to}}, func(_ int, p ReaderPart) error { return p.Yield(log, yield) })
		if err != nil && !errors.Is(err, ErrStopped) {
			yield(ReaderEntry{}, err)
		}
	}
}

// Yield passes on the entries of a part of a log, or its loss as an *api.DataLossError. Entries that cannot be decoded
// are lost too. It returns ErrStopped if yield returns false.
func (p ReaderPart) Yield(log fragment.LogID, yield func(ReaderEntry, error) bool) error {
	if p.Batch.Len() > 0 {
		next, err := p.yieldBatch(yield)
		if err == nil || errors.Is(err, ErrStopped) || p.Object == "" {
			return err
		}
		p.From = next
		p = p.asLost(log, p.Object, err)
	}
	if p.Lost != nil && p.From < p.To && !yield(ReaderEntry{}, p.Lost) {
		return ErrStopped
	}
	return nil
}

// yieldBatch returns the LSN after the last entry that it has yielded.
func (p ReaderPart) yieldBatch(yield func(ReaderEntry, error) bool) (next fragment.LSN, _ error) {
	next = p.From
	entries, err := p.Batch.Entries()
	if err != nil {
		return next, err
	}
	for next < p.To {
		e, more := entries.Next()
		if !more {
			return next, entries.Err()
		}
		lsn := entries.LSN()
		if lsn < next || lsn >= p.To {
			continue
		}
		next = lsn + 1
		if !yield(ReaderEntry{LSN: lsn, Time: entries.Time(), Entry: e}, nil) {
			return next, ErrStopped
		}
	}
	return next, nil
}
