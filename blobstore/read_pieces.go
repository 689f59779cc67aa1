package blobstore

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/blobstore/storecall"
)

// piecesAtOnce bounds the requests of one read that wait or run. It is more than the link admits.
const piecesAtOnce = 12

// read reads a range in one request, or in several if the link is too slow for that.
func (b *Bucket) read(ctx context.Context, r storecall.Read) ([]byte, int64, error) {
	if !b.direction(opRead).Divides(min(r.Length, ObjectBytesMax)) {
		data, size, err := b.readWhole(ctx, r, true)
		if !errors.Is(err, link.ErrDivide) {
			return data, size, err
		}
	}
	return b.readPieces(ctx, r)
}

// readPieces reads a range in several requests. The first of them tells the object's size.
func (b *Bucket) readPieces(ctx context.Context, r storecall.Read) ([]byte, int64, error) {
	r.Seen = nil
	if r.Flow == 0 {
		r.Flow = b.direction(opRead).NewFlow()
	}
	readPiece := func(ctx context.Context, offset, length int64) ([]byte, int64, error) {
		return b.read(ctx, storecall.Read{Key: r.Key, Offset: offset, Length: length, Flow: r.Flow})
	}
	first, size, err := readPiece(ctx, r.Offset, min(r.Length, b.direction(opRead).PieceBytes()))
	if err != nil {
		return nil, 0, err
	}
	total := min(r.Length, max(size-r.Offset, 0))
	if total == int64(len(first)) {
		return first, size, nil
	}
	if total > largeBytesMax { // the size may be wrong, so let the driver allocate only what arrives
		return b.readWhole(ctx, r, false)
	}
	data := make([]byte, total)
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(piecesAtOnce)
	for done := copy(data, first); done < len(data) && reading.Err() == nil; {
		at := r.Offset + int64(done)
		into := data[done:min(int64(done)+b.direction(opRead).PieceBytes(), total)]
		done += len(into)
		g.Go(func() error {
			got, now, err := readPiece(reading, at, int64(len(into)))
			if err == nil && now != size {
				return errReplaced
			}
			copy(into, got)
			return err
		})
	}
	switch err := g.Wait(); {
	case errors.Is(err, errReplaced):
		return b.readWhole(ctx, r, false)
	case err != nil:
		return nil, 0, err
	case ctx.Err() != nil: // the loop may have ended early
		return nil, 0, fmt.Errorf("read %s: %w", r.Key, context.Cause(ctx))
	}
	return data, size, nil
}

var errReplaced = errors.New("the object was deleted and created again between two requests")
