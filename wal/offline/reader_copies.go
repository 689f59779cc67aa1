package offline

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
	"github.com/wpd-io/wpd/wal/visibility"
)

// stored is a scan that takes lost entries from other objects. Only a loss has a chain rebuilt in memory for that.
func (r *Reader) stored(ctx context.Context, scan scanFunc, ranges []LogRange, visit func(int, LogPart) error) error {
	return scan(ctx, ranges, func(i int, p LogPart) error {
		if p.Lost == nil || p.Extent.Epoch == 0 || r.copies == nil {
			return visit(i, p)
		}
		if err := r.check(ctx); err != nil { // a collection is no reason for a rebuild
			return err
		}
		return r.eachCopy(ctx, p, func(p LogPart) error { return visit(i, p) })
	})
}

// eachCopy splits a lost part into the batches that other objects have, and the losses between them.
func (r *Reader) eachCopy(ctx context.Context, lost LogPart, visit func(LogPart) error) error {
	x, next := lost.Extent, lost.From
	loseBefore := func(lsn fragment.LSN) error {
		if lsn <= next {
			return nil
		}
		rest := lost
		rest.From, rest.To = next, lsn
		return visit(rest.asLost(lost.Lost.Log, lost.Lost.Object, lost.Lost.Err))
	}
	for b, err := range r.copies.Batches(ctx, copies.Entries{Epoch: x.Epoch, Log: x.Log, Attachment: x.Attachment, From: lost.From, To: lost.To}) {
		if err != nil {
			return err
		}
		if b.To() <= next {
			continue
		}
		if err := loseBefore(b.From()); err != nil {
			return err
		}
		found := visibility.Part{From: max(next, b.From()), To: min(b.To(), lost.To), Batch: b.Batch}
		if err := visit(LogPart{Part: found, Extent: x, Object: b.Key, copied: true}); err != nil {
			return err
		}
		next = found.To
	}
	return loseBefore(lost.To)
}
