package largevalue

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// A trim that keeps a value's final entry must keep its chunks. If no other entry lies between them, the
// entries at the trim point show the value: see Start. For any other value, and for one that is still being
// appended, the log's metadata have a Span.

// IdleMax is how long an unfinished value is protected after its last sign of progress.
const IdleMax = time.Hour

// Span says where a value lies.
type Span struct {
	Log   fragment.LogID
	Value uint64       // see ID.Short; it may be 0 unless Open
	First fragment.LSN // of the first chunk, or lower
	// Last is the LSN of the final entry. It is 0 while the span is open, and if the value needs no span any more.
	Last fragment.LSN
	Open bool // the value is being appended
}

// Short returns the number by which a Span names the value. It is not 0.
func (id ID) Short() uint64 { return binary.BigEndian.Uint64(id[:]) | 1 }

// Contiguous reports whether a value with its final entry at last has no other entry between its parts.
func (v Value) Contiguous(last fragment.LSN) bool { return v.First+fragment.LSN(v.Chunks) == last }

// NeedsSpan reports whether Start cannot find a value from each of its LSNs. A final entry that was copied
// from another log may name any first LSN.
func (v Value) NeedsSpan(last fragment.LSN) bool {
	return v.First != 0 && v.First < last && !v.Contiguous(last)
}

// Logs reads logs, as logservice.Logs does.
type Logs interface {
	Read(ctx context.Context, r api.ReadRequest) (api.Stream, error)
}

// Start returns the LSN of the first chunk of the value that a trim before lsn would cut, or else lsn. It reads
// only the entries on both sides of that point, and that chunk. The entry before lsn must be durable.
func Start(ctx context.Context, logs Logs, log fragment.LogID, lsn fragment.LSN) (fragment.LSN, error) {
	start, err := findStart(ctx, logs, log, lsn)
	if errs.Has[*api.TrimmedError](err) { // there is nothing left to keep whole
		return lsn, nil
	}
	if err != nil {
		return 0, fmt.Errorf("look for a large value at LSN %d: %w", lsn, err)
	}
	return start, nil
}

func findStart(ctx context.Context, logs Logs, log fragment.LogID, lsn fragment.LSN) (fragment.LSN, error) {
	start := lsn
	var previous Chunk // the entry before lsn, if it is a chunk
	goesOn := false    // its value may have a part at lsn
	err := visit(ctx, logs, log, lsn-1, lsn+1, func(at fragment.LSN, appended fragment.Micros, headers []fragment.Header) {
		chunk, isChunk := ChunkOf(headers)
		value, isFinal := Of(headers)
		switch {
		case at < lsn && isChunk && chunk.Index < uint64(at):
			previous = chunk
			// The next part may not be stored yet, or this node may not know of it.
			goesOn = time.Since(time.UnixMicro(int64(appended))) < IdleMax
		case at == lsn && isChunk && chunk == Chunk{ID: previous.ID, Index: previous.Index + 1}:
			goesOn = true
		case at == lsn && isFinal && value.First != 0:
			start = min(start, value.First)
		}
	})
	if err != nil || start < lsn || !goesOn {
		return start, err
	}
	first := lsn - 1 - fragment.LSN(previous.Index) // if no other entry lies between the chunks
	err = visit(ctx, logs, log, first, first+1, func(_ fragment.LSN, _ fragment.Micros, headers []fragment.Header) {
		if chunk, ok := ChunkOf(headers); ok && chunk.ID == previous.ID {
			start = first
		}
	})
	return start, err
}

// Search returns the spans of the values that end in [from, to), and that have other entries between their parts.
// With an error, it has searched the entries before next.
func Search(ctx context.Context, logs Logs, log fragment.LogID, from, to fragment.LSN) (spans []Span, next fragment.LSN, _ error) {
	if from >= to {
		return nil, to, nil
	}
	next = from
	err := visit(ctx, logs, log, from, to, func(at fragment.LSN, _ fragment.Micros, headers []fragment.Header) {
		next = at + 1
		if value, isFinal := Of(headers); isFinal && value.NeedsSpan(at) {
			spans = append(spans, Span{Log: log, First: value.First, Last: at})
		}
	})
	if err != nil {
		return spans, next, err
	}
	return spans, to, nil
}

// visit calls f for the entries in [from, to). It passes over lost and malformed ones, which cannot be
// part of a readable value, and which a trim must be able to drop.
func visit(ctx context.Context, logs Logs, log fragment.LogID, from, to fragment.LSN, f func(fragment.LSN, fragment.Micros, []fragment.Header)) error {
	stream, err := logs.Read(ctx, api.ReadRequest{
		Log: log, From: api.FromLSN, Value: uint64(from), To: to, Uncommitted: true,
	})
	if err != nil {
		return err
	}
	defer stream.Close()
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		chunk, err := stream.Next(ctx)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case errs.Has[*api.DataLossError](err):
			continue
		case err != nil:
			return err
		}
		for _, b := range chunk.Batches {
			entries, err := b.Entries()
			if err != nil {
				continue
			}
			for e, ok := entries.Next(); ok; e, ok = entries.Next() {
				if at := entries.LSN(); chunk.From <= at && at < chunk.To {
					f(at, entries.Time(), e.Headers)
				}
			}
		}
	}
}
