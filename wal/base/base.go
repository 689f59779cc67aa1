// Package base writes and reads the cleaned part of a log that is compacted by key.
//
// A base is an internal log. Its entries are pieces: of blocks, and then of their directory. A block
// is a sparse batch, and the blocks leave no LSN of the cleaned part out. So a reader tells a lost
// block from removed entries without the directory, which only speeds up searches.
// docs/internals/format.md has the bytes.
package base

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// The first byte of a piece.
const (
	pieceWhole = pieceFirst | pieceLast
	pieceFirst = 1
	pieceLast  = 2
	pieceBytes = 512 << 10
	// scanPiecesMax is how many pieces are read sooner than their directory.
	scanPiecesMax = 4
)

// Pieces gives the entries of a base's log in order.
type Pieces interface {
	// Next returns an entry's data, which is valid until the next call. Errors: those of api.Stream.
	Next(ctx context.Context) (fragment.LSN, []byte, error)
	Close() error
}

// Base reads one base. Safe for concurrent use.
type Base struct {
	fragment.Base
	// Open reads the LSNs [from, to) of the base's log.
	Open func(ctx context.Context, from, to fragment.LSN) (Pieces, error)
	// SharedDirectory, unless nil, keeps the directory for several Bases that read the same base.
	SharedDirectory *atomic.Pointer[Directory]

	directory atomic.Pointer[Directory]
}

// OnNode returns a base that is read through a node. Its Pieces are a *StreamPieces.
func OnNode(b fragment.Base, read func(context.Context, api.ReadRequest) (api.Stream, error)) *Base {
	return &Base{Base: b, Open: func(ctx context.Context, from, to fragment.LSN) (Pieces, error) {
		// A read at the base's tail makes a node that lags catch up.
		r := api.ReadRequest{Log: b.Log, From: api.FromLSN, Value: uint64(b.Tail), To: to}
		stream, err := read(ctx, r)
		if short, ok := errors.AsType[*api.BeyondTailError](err); ok && ctx.Err() == nil {
			from = min(from, short.Tail) // the rest is lost
		} else if err != nil {
			return nil, err
		} else if err := stream.Close(); err != nil {
			return nil, err
		}
		r.Value = uint64(from)
		if stream, err = read(ctx, r); err != nil {
			return nil, err
		}
		return &StreamPieces{Stream: stream}, nil
	}}
}

// StreamPieces implements Pieces for a stream.
type StreamPieces struct {
	api.Stream
	chunk   api.Chunk
	entries fragment.Entries
}

// Next implements Pieces.
func (p *StreamPieces) Next(ctx context.Context) (_ fragment.LSN, _ []byte, err error) {
	for err == nil {
		e, ok := p.entries.Next()
		switch lsn := p.entries.LSN(); {
		case ok && p.chunk.From <= lsn && lsn < p.chunk.To:
			return lsn, e.Data, nil
		case ok:
		case p.entries.Err() != nil:
			err = p.entries.Err()
		case len(p.chunk.Batches) > 0:
			p.entries, err = p.chunk.Batches[0].Entries()
			p.chunk.Batches = p.chunk.Batches[1:]
		default:
			p.chunk, err = p.Stream.Next(ctx)
		}
	}
	return 0, nil, err
}

// joiner puts pieces together. After an error other than a loss, the next call goes on.
type joiner struct {
	pieces   Pieces
	at, next fragment.LSN // of the first piece of the last result, and of the next piece
	partial  []byte
}

// join returns the next block or directory whose pieces are all there. The bytes are the caller's.
func (j *joiner) join(ctx context.Context) ([]byte, error) {
	for {
		lsn, piece, err := j.pieces.Next(ctx)
		if err != nil {
			return nil, err
		}
		follows := lsn == j.next && j.partial != nil
		j.next = lsn + 1
		switch {
		case len(piece) < 2 || piece[0] > pieceWhole, piece[0]&pieceFirst == 0 && !follows:
			j.partial = nil // the caller finds the block missing
			continue
		case piece[0]&pieceFirst != 0:
			j.at = lsn
			j.partial = nil
		}
		j.partial = append(j.partial, piece[1:]...)
		if piece[0]&pieceLast != 0 {
			whole := j.partial
			j.partial = nil
			return whole, nil
		}
	}
}

// Reader reads the blocks of a base in order. Not safe for concurrent use.
type Reader struct {
	joiner
	base  *Base
	log   fragment.LogID
	block fragment.Batch     // the last one read; zero if there is none
	cause *api.DataLossError // damage that is not reported yet
}

// Read returns a reader that begins at or before the block with lsn. It stamps the blocks for a log.
func (b *Base) Read(ctx context.Context, log fragment.LogID, lsn fragment.LSN) (*Reader, error) {
	at := fragment.LSN(1)
	if lsn > b.From && !b.small() {
		d, err := b.ReadDirectory(ctx)
		if err != nil {
			return nil, err
		}
		at = d.From(lsn)[0].Piece
	}
	return b.readPieces(ctx, log, at, b.Directory)
}

func (b *Base) small() bool { return b.Directory <= 1+scanPiecesMax }

// ReadOne is Read for a reader that needs only the block with lsn. If that block is lost, the loss has no true end.
func (b *Base) ReadOne(ctx context.Context, log fragment.LogID, lsn fragment.LSN) (*Reader, error) {
	if b.small() {
		return b.Read(ctx, log, lsn)
	}
	return b.ReadRange(ctx, log, lsn, lsn+1)
}

// ReadRange is Read for a reader that needs no block from the LSN to on.
func (b *Base) ReadRange(ctx context.Context, log fragment.LogID, from, to fragment.LSN) (*Reader, error) {
	d, err := b.ReadDirectory(ctx)
	if err != nil {
		return nil, err
	}
	blocks := d.From(from)
	end := b.Directory
	if i := slices.IndexFunc(blocks, func(x Block) bool { return x.From >= to && x.Entries > 0 }); i >= 0 {
		end = blocks[i].Piece
	}
	return b.readPieces(ctx, log, blocks[0].Piece, end)
}

func (b *Base) readPieces(ctx context.Context, log fragment.LogID, at, end fragment.LSN) (*Reader, error) {
	pieces, err := b.Open(ctx, at, end)
	if err != nil {
		return nil, err
	}
	return &Reader{joiner: joiner{pieces: pieces, at: at, next: at}, base: b, log: log}, nil
}

var errNoBlock = fmt.Errorf("no block of the log's base holds these entries: %w", fragment.ErrCorrupt)

// Block returns the block that covers lsn, which must be below the base's end and not before the last block.
// Errors: *api.DataLossError from lsn up to the next intact block, and those of Pieces.
func (r *Reader) Block(ctx context.Context, lsn fragment.LSN) (fragment.Batch, error) {
	for r.block.Len() == 0 || r.block.To() <= lsn {
		r.block = fragment.Batch{}
		data, err := r.join(ctx)
		switch loss, lost := errors.AsType[*api.DataLossError](err); {
		case lost:
			r.cause = loss
		case err == io.EOF:
			return fragment.Batch{}, r.loss(lsn, r.base.To)
		case err != nil:
			return fragment.Batch{}, err
		default:
			b, rest, err := fragment.ReadBatch(data, r.base.Log)
			if err == nil && len(rest) == 0 && b.Sparse() && b.To() <= r.base.To {
				b.Stamp(fragment.Stamp{Log: r.log, From: b.From(), Time: b.Time()})
				r.block = b
			} else if err != nil && !errors.Is(err, fragment.ErrCorrupt) {
				return fragment.Batch{}, err
			}
		}
	}
	if r.block.From() > lsn {
		return fragment.Batch{}, r.loss(lsn, r.block.From())
	}
	return r.block, nil
}

func (r *Reader) loss(from, to fragment.LSN) error {
	loss := r.base.Loss(r.log, from, to, errNoBlock)
	if r.cause != nil {
		loss.Object = r.cause.Object
		loss.Err = r.cause.Err
		r.cause = nil
	}
	return loss
}

// Loss returns the error for entries of a log that the base should hold, where no object is to blame.
func (b *Base) Loss(log fragment.LogID, from, to fragment.LSN, cause error) *api.DataLossError {
	return &api.DataLossError{Log: log, From: from, To: to, Object: fmt.Sprintf("(log %d, the base)", b.Log), Err: cause}
}

// Unload frees the memory of a reader from OnNode. The caller must move the returned stream to the
// returned LSN. Block then goes on at lsn.
func (r *Reader) Unload(lsn fragment.LSN) (api.Stream, fragment.LSN) {
	if r.partial != nil || r.block.Len() > 0 && lsn < r.block.To() {
		r.next = r.at
	}
	p := r.pieces.(*StreamPieces)
	*p = StreamPieces{Stream: p.Stream}
	r.block = fragment.Batch{}
	r.partial = nil
	return p.Stream, r.next
}

// Close frees the reader.
func (r *Reader) Close() { _ = r.pieces.Close() } // it only frees

// Describe adds how far compaction by key has got to a log's description. b may be nil.
func Describe(b *fragment.Base, info *api.LogInfo) {
	if b != nil {
		info.Cleaning = api.CleaningInfo{To: b.To, Entries: b.Entries, Bytes: b.Bytes, Time: time.UnixMicro(int64(b.Time)), DroppedTombstone: b.Dropped}
	}
}

// DescribeImported adds the part that was cleaned in the source of an import, as far as the log has it. It follows
// Describe, and info must have the log's range. i and b may be nil.
func DescribeImported(i *fragment.Import, b *fragment.Base, info *api.LogInfo) {
	p := i.CleanedWith(b, info.First).Before(info.Tail)
	if i == nil || p.To <= info.First {
		return
	}
	info.Cleaning.To = p.To
	info.Cleaning.Entries = p.Entries
	info.Cleaning.Time = time.UnixMicro(int64(p.Time))
	info.Cleaning.DroppedTombstone = p.Dropped
}
