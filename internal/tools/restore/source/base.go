package source

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/entries/visibility"
	"github.com/wpd-io/wpd/internal/maintenance/keycompact/base"
)

// basesAtOnce is how many cleaned parts are read at a time. Each is a log of its own, and holds one block outside of aheadBytes.
const basesAtOnce = 16

// readBases carries out the reads as far as their logs are cleaned.
func (r *Run) readBases(ctx context.Context, reads []Read) error {
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(basesAtOnce)
	for _, read := range reads {
		if read.Log.Base.Holds(read.From) {
			g.Go(func() error { return r.readBase(ctx, read) })
		}
	}
	return g.Wait()
}

func (r *Run) readBase(ctx context.Context, read Read) error {
	l := read.Log
	cleaned := &base.Base{Base: *l.Base, Open: func(ctx context.Context, from, to fragment.LSN) (base.Pieces, error) {
		return base.Pull(r.Entries(ctx, l.Base.Log, from, to), func(e Entry) (fragment.LSN, []byte) { return e.LSN, e.Data }), nil
	}}
	blocks, err := cleaned.Read(ctx, l.ID, read.From)
	if err != nil {
		return fmt.Errorf("read the cleaned part of log %s: %w", l.Name, err)
	}
	defer blocks.Close()
	for next := read.From; next < l.Base.To; {
		part, err := visibility.Cleaned(ctx, blocks, next)
		if err != nil {
			return fmt.Errorf("read the cleaned part of log %s: %w", l.Name, err)
		}
		if err := read.Take(part); err != nil {
			return err
		}
		next = part.To
	}
	return nil
}
