package source

import (
	"context"
	"errors"
	"iter"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// Entry is an entry of an internal log. Its data is valid until the next entry is asked for.
type Entry struct {
	LSN  fragment.LSN
	Data []byte
}

// Entries yields the entries of an internal log in the LSNs [from, to), such as those of a snapshot. Such a log has no
// transactions and no cleaned part. It goes on after an *api.DataLossError.
func (r *Run) Entries(ctx context.Context, log fragment.LogID, from, to fragment.LSN) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		l, found := r.cfg.Metadata.Log(log)
		if !found {
			l = &fsm.Log{ID: log} // it has no extents, so all is lost
		}
		var decrypter fragment.Decrypter
		err := r.scan(ctx, r.memory, []*cursor{newCursor(l, from, to)}, func(p *piece) error {
			return r.eachPart(ctx, log, p, func(part Part) error {
				part, err := r.decrypt(ctx, &decrypter, log, p, part)
				if err != nil {
					return err
				}
				return yieldEntries(part, yield)
			})
		})
		if err != nil && err != errStopped {
			yield(Entry{}, err)
		}
	}
}

var errStopped = errors.New("the caller has stopped")

// yieldEntries returns errStopped if yield returns false.
func yieldEntries(part Part, yield func(Entry, error) bool) error {
	if part.Lost != nil {
		if !yield(Entry{}, part.Lost) {
			return errStopped
		}
		return nil
	}
	entries, err := part.Batch.Entries()
	if err != nil {
		return err
	}
	for e, more := entries.Next(); more; e, more = entries.Next() {
		lsn := entries.LSN()
		if part.From <= lsn && lsn < part.To && !yield(Entry{LSN: lsn, Data: e.Data}, nil) {
			return errStopped
		}
	}
	return entries.Err()
}
