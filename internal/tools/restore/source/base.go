package source

import (
	"context"
	"errors"
	"fmt"
	"io"
	"iter"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/keycompact/base"
	"github.com/wpd-io/wpd/wal/api"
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
		next, stop := iter.Pull2(r.Entries(ctx, l.Base.Log, from, to))
		return basePieces{next, stop}, nil
	}}
	blocks, err := cleaned.Read(ctx, l.ID, read.From)
	if err != nil {
		return fmt.Errorf("read the cleaned part of log %s: %w", l.Name, err)
	}
	defer blocks.Close()
	for next := read.From; next < l.Base.To; {
		part := Part{From: next}
		part.Batch, err = blocks.Block(ctx, next)
		switch loss, isLoss := errors.AsType[*api.DataLossError](err); {
		case isLoss:
			part.To = loss.To
			part.Lost = loss
		case err != nil:
			return fmt.Errorf("read the cleaned part of log %s: %w", l.Name, err)
		default:
			part.To = part.Batch.To()
		}
		if err := read.Take(part); err != nil {
			return err
		}
		next = part.To
	}
	return nil
}

// basePieces implements base.Pieces.
type basePieces struct {
	next func() (Entry, error, bool)
	stop func()
}

func (p basePieces) Next(context.Context) (fragment.LSN, []byte, error) {
	e, err, more := p.next()
	if !more {
		err = io.EOF
	}
	return e.LSN, e.Data, err
}

func (p basePieces) Close() error {
	p.stop()
	return nil
}
