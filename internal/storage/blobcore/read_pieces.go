package blobcore

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/internal/storage/blobcore/link"
	"github.com/wpd-io/wpd/internal/storage/blobcore/storecall"
)

const (
	// piecesAtOnce bounds the requests of one read that wait or run. It is more than the link admits.
	piecesAtOnce = 12
	// undividedBytes is the size below which a read does not wait to learn the size of pieces.
	undividedBytes = 1 << 20
)

// pieceBytes returns the size of the ranges in which to read so many bytes, or 0 to read them in one request. One large
// response would fill a slow link's queue, and a small read would wait for all of it.
func (b *Bucket) pieceBytes(length int64) int64 {
	piece := b.link.Down.PieceBytes()
	if min(length, ObjectBytesMax) <= 2*piece || !b.link.Down.State().Measured {
		return 0
	}
	return piece
}

// awaitPieceBytes is pieceBytes at the time when one request for the whole range could start. The link may turn out to
// be slow while that waits.
func (b *Bucket) awaitPieceBytes(ctx context.Context, length int64) (int64, error) {
	if piece := b.pieceBytes(length); piece > 0 || length < undividedBytes {
		return piece, nil
	}
	if err := b.link.Down.Await(ctx, b.wholeSizes.expect(length), b.isBackground()); err != nil {
		return 0, &notSentError{linkFull, err}
	}
	return b.pieceBytes(length), nil
}

// readPieces reads a range in several requests. The first of them tells the object's size.
func (b *Bucket) readPieces(ctx context.Context, key string, offset, length, piece int64) ([]byte, int64, error) {
	ctx = link.WithFlow(storecall.WithoutArrival(ctx), b.link.Down.NewFlow())
	first, size, err := b.readWhole(ctx, key, offset, piece)
	if err != nil {
		return nil, 0, err
	}
	total := min(length, max(size-offset, 0))
	if total == int64(len(first)) {
		return first, size, nil
	}
	if total > largeBytesMax { // the size may be wrong, so let the driver allocate only what arrives
		return b.readWhole(ctx, key, offset, length)
	}
	data := make([]byte, total)
	g, reading := errgroup.WithContext(ctx)
	g.SetLimit(piecesAtOnce)
	for done := copy(data, first); done < len(data) && reading.Err() == nil; {
		at := offset + int64(done)
		into := data[done:min(int64(done)+b.link.Down.PieceBytes(), total)]
		done += len(into)
		g.Go(func() error {
			got, now, err := b.readWhole(reading, key, at, int64(len(into)))
			if err == nil && now != size {
				return errReplaced
			}
			copy(into, got)
			return err
		})
	}
	switch err := g.Wait(); {
	case errors.Is(err, errReplaced):
		return b.readWhole(ctx, key, offset, length)
	case err != nil:
		return nil, 0, err
	case ctx.Err() != nil: // the loop may have ended early
		return nil, 0, fmt.Errorf("read %s: %w", key, context.Cause(ctx))
	}
	return data, size, nil
}

var errReplaced = errors.New("the object was deleted and created again between two requests")

// wholeSizes is a moving average of the sizes of objects that were read without knowing their size.
type wholeSizes struct{ mean atomic.Int64 }

// expect returns how many bytes a read will probably get.
func (w *wholeSizes) expect(length int64) int64 {
	if length < ObjectBytesMax {
		return length
	}
	return w.mean.Load()
}

// record notes how many bytes a read got. Of concurrent calls one may be lost, which an average can bear.
func (w *wholeSizes) record(length, got int64) {
	if length >= ObjectBytesMax {
		mean := w.mean.Load()
		w.mean.Store(mean + (got-mean)/2)
	}
}
