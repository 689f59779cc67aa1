package offline

import (
	"context"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/visibility"
)

// basesAtOnce is how many cleaned parts are read at a time. Each is a log of its own, and holds one block outside of aheadBytes.
const basesAtOnce = 16

// Base returns a reader of the base of a cleaned part.
func (r *Reader) Base(b *fragment.Base) *base.Base {
	return &base.Base{Base: *b, Open: func(ctx context.Context, from, to fragment.LSN) (base.Pieces, error) {
		return base.Pull(r.Entries(ctx, b.Log, from, to), func(e Entry) (fragment.LSN, []byte) { return e.LSN, e.Data }), nil
	}}
}

// readBases carries out the reads as far as their logs are cleaned.
func (r *Reader) readBases(ctx context.Context, reads []Read) error {
	if len(reads) == 1 { // see Read.Take
		return r.readBase(ctx, &reads[0])
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(basesAtOnce)
	for i := range reads {
		g.Go(func() error { return r.readBase(ctx, &reads[i]) })
	}
	return g.Wait()
}

func (r *Reader) readBase(ctx context.Context, q *Read) error {
	const what = "the cleaned part of log"
	if !q.Base.Holds(q.From) {
		return nil
	}
	blocks, err := r.Base(q.Base).Read(ctx, q.Log, q.From)
	if err != nil {
		return q.explain(what, err)
	}
	defer blocks.Close()
	for next, end := q.From, min(q.To, q.Base.To); next < end; {
		part, err := visibility.Cleaned(ctx, blocks, next)
		if err != nil {
			return q.explain(what, err)
		}
		p := LogPart{Part: part}
		p.To = min(p.To, end)
		if p.Lost != nil {
			p = p.asLost(q.Log, p.Lost.Object, p.Lost.Err)
		}
		if err := r.pass(ctx, p, q.Take); err != nil {
			return err
		}
		next = p.To
	}
	return nil
}
