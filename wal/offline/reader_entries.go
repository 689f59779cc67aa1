package offline

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/wpd-io/wpd/fragment"
)

// errStopped is for a visit or a Take that wants no more parts.
var errStopped = errors.New("the caller has stopped")

// Entries yields the entries of an internal log in the LSNs [from, to), such as those of a snapshot. Such a log has no
// transactions and no cleaned part. It goes on after an *api.DataLossError. An entry's data is valid until the next
// entry is asked for.
func (r *Reader) Entries(ctx context.Context, log fragment.LogID, from, to fragment.LSN) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		err := r.plain(ctx, r.scan, []LogRange{{log, from, to}}, func(_ int, p LogPart) error { return p.Yield(log, yield) })
		if err != nil && !errors.Is(err, errStopped) {
			yield(Entry{}, err)
		}
	}
}

// Yield passes on the entries of a part of a log, or its loss as an *api.DataLossError. Entries that cannot be decoded
// are lost too. It returns errStopped if yield returns false.
func (p LogPart) Yield(log fragment.LogID, yield func(Entry, error) bool) error {
	if p.Batch.Len() > 0 {
		next, err := p.yieldBatch(yield)
		if err == nil || errors.Is(err, errStopped) || p.Object == "" {
			return err
		}
		p.From = next
		p = p.asLost(log, p.Object, err)
	}
	if p.Lost != nil && p.From < p.To && !yield(Entry{}, p.Lost) {
		return errStopped
	}
	return nil
}

// yieldBatch returns the LSN after the last entry that it has yielded.
func (p LogPart) yieldBatch(yield func(Entry, error) bool) (next fragment.LSN, _ error) {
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
		if !yield(Entry{LSN: lsn, Time: time.UnixMicro(int64(entries.Time())).UTC(), Entry: e}, nil) {
			return next, errStopped
		}
	}
	return next, nil
}
