package topicio

import (
	"cmp"
	"context"
	"errors"
	"io"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// findJournalEnd finds the stable tail with a read that starts there. Unlike Log.Stable, that says whether the
// partition's writer has answered.
func (r *Reader) findJournalEnd(ctx context.Context, p *partition) error {
	p.TailUnconfirmed = false
	stream, err := p.log.Reader(ctx, wpd.Tail, wpd.Limit(1), wpd.AllowStale(), api.AsStored, wpd.AllowIncomplete(), wpd.OnWarning(func(warning error) {
		if errs.Has[*wpd.UnconfirmedTailError](warning) {
			p.TailUnconfirmed = true
		}
	}))
	if err != nil {
		return err
	}
	defer stream.Close() //nolint:errcheck // it only frees
	p.Stable = stream.Position()
	p.End = min(p.Stable, cmp.Or(r.q.To, p.Stable))
	p.Tail = max(p.Tail, p.End) // the writer may have answered only this call
	if _, err := stream.Next(ctx); !errors.Is(err, io.EOF) {
		return err
	}
	if p.TailUnconfirmed { // the writer may have answered only the earlier call, which must not look like an open transaction
		p.Tail = p.End
	}
	return nil
}
