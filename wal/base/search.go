package base

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/limits/memlimit"
	"github.com/wpd-io/wpd/wal/api"
)

// Walk calls f with the entries of any batch, until it returns false. f must not keep their Headers.
func Walk(ctx context.Context, b fragment.Batch, f func(fragment.LSN, fragment.Micros, fragment.Entry) bool) error {
	var turn memlimit.LargeBatchTurn
	defer turn.Release()
	if err := turn.TakeFor(ctx, b); err != nil {
		return err
	}
	entries, err := b.Entries()
	if err != nil {
		return err
	}
	for headers := make([]fragment.Header, 8); ; {
		if e, ok := entries.NextInto(headers); !ok || !f(entries.LSN(), entries.Time(), e) {
			return entries.Err()
		}
	}
}

// Clip returns the part of a block of r.Log that begins at from and is within r's To, Until and Limit.
// It is the zero Batch if the first entry is beyond Until.
func Clip(ctx context.Context, b fragment.Batch, from fragment.LSN, r api.ReadRequest) (fragment.Batch, error) {
	to := b.To()
	if r.To != 0 {
		to = min(to, r.To)
	}
	late := func(t fragment.Micros) bool { return r.Until != 0 && t >= r.Until }
	wholeRange := from == b.From() && to == b.To()
	withinLimit := r.Limit == 0 || uint64(b.Count()) <= r.Limit
	if wholeRange && withinLimit && !late(b.Time()) {
		return b, nil
	}
	var part fragment.SparseBuilder
	part.Reset(from)
	end := from // of the entries so far
	err := Walk(ctx, b, func(lsn fragment.LSN, t fragment.Micros, e fragment.Entry) bool {
		switch {
		case lsn < from || lsn >= to:
		case late(t) || r.Limit != 0 && uint64(part.Count()) == r.Limit:
			to = end
		default:
			part.Add(lsn, t, e)
			end = lsn + 1
		}
		return lsn < to
	})
	if err != nil || to == from {
		return fragment.Batch{}, err
	}
	meta := fragment.BatchMeta{KafkaCodec: b.KafkaCodec()}
	if part.Len() > fragment.BatchBytesTarget { // a smaller one is not worth compressing for one reader
		meta.Codec = b.Codec()
	}
	return part.Finish(r.Log, to, meta), nil
}

// AtTime returns an LSN that only the entries from the time t on follow, or the base's end.
// If a lost range may hold the first of them, it returns the start of the range.
func (b *Base) AtTime(ctx context.Context, t fragment.Micros) (fragment.LSN, error) {
	d, err := b.ReadDirectory(ctx)
	if err != nil {
		return 0, err
	}
	lsn := b.From
	for _, x := range d.Blocks {
		switch {
		case x.Entries == 0:
		case x.TimeMax < t:
			lsn = x.To
		case x.TimeMin >= t:
			return lsn, nil
		default:
			return b.find(ctx, x, func(at fragment.Micros) bool { return at >= t })
		}
	}
	return lsn, nil
}

// Last returns the LSN from which on the base has n entries, or its start if it has fewer.
func (b *Base) Last(ctx context.Context, n uint64) (fragment.LSN, error) {
	d, err := b.ReadDirectory(ctx)
	if err != nil {
		return 0, err
	}
	for _, x := range slices.Backward(d.Blocks) {
		if left := uint64(x.Entries); n <= left {
			return b.find(ctx, x, func(fragment.Micros) bool {
				left--
				return left < n
			})
		}
		n -= uint64(x.Entries)
	}
	return b.From, nil
}

// find returns the LSN of a block's first entry that matches. If the block is lost, it returns
// the block's start, where a read reports the loss.
func (b *Base) find(ctx context.Context, x Block, matches func(fragment.Micros) bool) (found fragment.LSN, _ error) {
	r, err := b.Read(ctx, b.Log, x.From)
	if err != nil {
		return 0, err
	}
	defer r.Close()
	batch, err := r.Block(ctx, x.From)
	if errs.Has[*api.DataLossError](err) {
		return x.From, nil
	} else if err != nil {
		return 0, err
	}
	err = Walk(ctx, batch, func(lsn fragment.LSN, t fragment.Micros, _ fragment.Entry) bool {
		found = lsn
		return !matches(t)
	})
	return found, err
}
