package source

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/copies"
)

// eachCopy splits a lost part of a piece into the batches that other objects of the backup have, and the losses between them.
func (r *Run) eachCopy(ctx context.Context, p *piece, lost Part, f func(Part) error) error {
	next := lost.From
	loseBefore := func(lsn fragment.LSN) error {
		if lsn <= next {
			return nil
		}
		return f(Part{From: next, To: lsn}.AsLost(lost.Lost.Log, lost.Lost.Object, lost.Lost.Err))
	}
	x := p.extent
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
		part := Part{From: max(next, b.From()), To: min(b.To(), lost.To), Batch: b.Batch}
		if err := f(part); err != nil {
			return err
		}
		next = part.To
	}
	if next == lost.To {
		return nil
	}
	if err := r.cfg.Check(ctx); err != nil { // the run may have left the copy during the rebuild
		return err
	}
	return loseBefore(lost.To)
}
