package blobcore

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/storage/blobcore/link"
	"github.com/wpd-io/wpd/internal/storage/blobcore/storecall"
)

// piecesAtOnce bounds the requests of one read that wait or run. It is more than the link admits.
const piecesAtOnce = 12

// read reads a range in one request, or in several if the link is too slow for that.
func (b *Bucket) read(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	if !b.direction(opRead).Divides(min(length, ObjectBytesMax)) {
		data, size, err := b.readWhole(ctx, key, offset, length, true)
		if !errors.Is(err, link.ErrDivide) {
			return data, size, err
		}
	}
	return b.readPieces(ctx, key, offset, length)
}

// readPieces reads a range in several requests. The first of them tells the object's size.
func (b *Bucket) readPieces(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	ctx = link.WithFlow(storecall.WithoutArrival(ctx), b.direction(opRead).NewFlow())
	first, size, err := b.read(ctx, key, offset, min(length, b.direction(opRead).PieceBytes()))
	if err != nil {
		return nil, 0, err
	}
	total := min(length, max(size-offset, 0))
	if total == int64(len(first)) {
		return first, size, nil
	}
	if total > largeBytesMax { // the size may be wrong, so let the driver allocate only what arrives
		return b.readWhole(ctx, key, offset, length, false)
	}
	data := make([]byte, total)
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(piecesAtOnce)
	for done := copy(data, first); done < len(data) && reading.Err() == nil; {
		at := offset + int64(done)
		into := data[done:min(int64(done)+b.direction(opRead).PieceBytes(), total)]
		done += len(into)
		g.Go(func() error {
			got, now, err := b.read(reading, key, at, int64(len(into)))
			if err == nil && now != size {
				return errReplaced
			}
			copy(into, got)
			return err
		})
	}
	switch err := g.Wait(); {
	case errors.Is(err, errReplaced):
		return b.readWhole(ctx, key, offset, length, false)
	case err != nil:
		return nil, 0, err
	case ctx.Err() != nil: // the loop may have ended early
		return nil, 0, fmt.Errorf("read %s: %w", key, context.Cause(ctx))
	}
	return data, size, nil
}

var errReplaced = errors.New("the object was deleted and created again between two requests")
