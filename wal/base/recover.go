package base

import (
	"context"
	"encoding/binary"
	"errors"
	"io"

	"github.com/wpd-io/wpd/fragment"
)

// piecesMax bounds the pieces that Recover reads of one block or directory, because the log may be no base.
const piecesMax = 256

// Recover describes a log as a base, for a recovery whose metadata lack it. b has Log, Tail and Open. It reports
// false unless the log is a finished base whose first block and directory are intact. It sets no Key and no Dropped,
// and keeps the tombstones as if they had entered the base now.
func Recover(ctx context.Context, b *Base, now fragment.Micros) (found bool, _ error) {
	if b.Tail < 3 {
		return false, nil
	}
	data, end, err := b.joinAt(ctx, 1)
	if data == nil {
		return false, err
	}
	block, _, notBlock := fragment.ReadBatch(data, b.Log)
	if notBlock != nil || !block.Sparse() {
		return false, nil
	}
	b.From, b.Start = block.From(), block.From()
	data = nil
	for b.Directory = b.Tail; data == nil && b.Directory > 2 && b.Tail-b.Directory < piecesMax; {
		b.Directory--
		if data, end, err = b.joinAt(ctx, b.Directory); err != nil {
			return false, err
		}
	}
	b.To = endOfDirectory(data)
	d, notDirectory := decodeDirectory(data, &b.Base)
	if notDirectory != nil || end != b.Tail {
		return false, nil
	}
	b.Entries, b.Bytes = d.sums()
	b.Appended = d.Blocks[len(d.Blocks)-1].TimeMax
	b.Time, b.Tombstones = now, now
	return b.Valid(), nil
}

// joinAt returns the block or directory that begins with a piece, and the LSN after it; nil if none does.
func (b *Base) joinAt(ctx context.Context, at fragment.LSN) (whole []byte, end fragment.LSN, err error) {
	pieces, err := b.Open(ctx, at, b.Tail)
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, pieces.Close()) }()
	for next := at; next < at+piecesMax; next++ {
		lsn, piece, err := pieces.Next(ctx)
		if err != nil && err != io.EOF {
			return nil, 0, err
		}
		isPiece := err == nil && lsn == next && len(piece) >= 2 && piece[0] <= pieceWhole
		if !isPiece || (piece[0]&pieceFirst != 0) != (next == at) {
			return nil, 0, nil
		}
		whole = append(whole, piece[1:]...)
		if piece[0]&pieceLast != 0 {
			return whole, next + 1, nil
		}
	}
	return nil, 0, nil
}

// endOfDirectory returns where the last block of an encoded directory ends. decodeDirectory checks the result.
func endOfDirectory(data []byte) fragment.LSN {
	var blocks int64
	for field := int64(0); ; field++ {
		v, n := binary.Varint(data)
		switch {
		case n <= 0:
			return 0
		case field == 1:
			blocks = v
		case field > 1 && field == 2+(blocks-1)*blockFields+1:
			return fragment.LSN(v)
		}
		data = data[n:]
	}
}
