package reading

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/largevalue"
	"github.com/wpd-io/wpd/wal/txn"
)

// openLast opens a read from api.FromLast for which the chunks of large values do not count. No index tells chunks
// from entries, so it reads the end of the log first. That fetches all slices at once, and leaves them in the cache.
func openLast(ctx context.Context, forward txn.ReadFunc, r api.ReadRequest) (api.Stream, error) {
	stream, err := forward(ctx, r)
	if err != nil || r.Value == 0 || stream.Position() == 1 {
		return stream, err
	}
	start, err := startWithoutChunks(ctx, forward, r, stream.Position())
	if err == nil && start == stream.Position() {
		return stream, nil
	}
	_ = stream.Close() // it only frees
	if err != nil {
		return nil, err
	}
	r.From, r.Value = api.FromLSN, uint64(start)
	stream, err = forward(ctx, r)
	if errs.Has[*api.TrimmedError](err) { // since the count
		r.From, r.Value = api.FromEarliest, 0
		return forward(ctx, r)
	}
	return stream, err
}

// startWithoutChunks returns where the last r.Value entries begin. stored is where they do if chunks count.
func startWithoutChunks(ctx context.Context, forward txn.ReadFunc, r api.ReadRequest, stored fragment.LSN) (fragment.LSN, error) {
	// The read that has found stored has brought this node up to its level.
	linearizable := r.Level.Linearizable
	r.Level = api.Level{AtLeast: max(r.Level.AtLeast, stored-1), ByDefault: true}
	end := api.ReadRequest{Log: r.Log, From: api.FromLast, Uncommitted: r.Uncommitted, Level: r.Level}
	tail, err := positionOf(ctx, forward, end)
	if err == nil && tail <= stored && linearizable { // a transaction is open before stored, and does not hold that read back
		end.Uncommitted = true
		tail, err = positionOf(ctx, forward, end)
	}
	if err != nil || r.Value >= uint64(tail) {
		return stored, err
	}
	w := newWindows(forward, r, 1, tail)
	defer w.drop()
	count := entryCount{wanted: r.Value}
	for w.at > stored || count.sawChunk && count.start == 0 {
		var wanted uint64
		if w.at > stored { // all these LSNs are needed
			wanted, w.found = uint64(w.at-stored), uint64(tail-w.at)
		} else {
			wanted, w.found = r.Value-count.entries, count.entries
		}
		c, err := w.next(ctx, wanted)
		switch {
		case err == io.EOF, errs.Has[*api.TrimmedError](err):
			return min(w.at, stored), nil
		case errs.Has[*api.DataLossError](err): // the read reports it
		case err != nil:
			return 0, err
		}
		if err := count.add(ctx, c); err != nil {
			return 0, err
		}
	}
	if !count.sawChunk {
		return stored, nil
	}
	return count.start, nil
}

// entryCount counts entries from the tail down.
type entryCount struct {
	wanted   uint64
	entries  uint64
	start    fragment.LSN // of the entry that has made it wanted; 0: none yet
	sawChunk bool

	lsns []fragment.LSN // reused for each batch
}

func (n *entryCount) add(ctx context.Context, c api.Chunk) error {
	defer c.Buffer.Free()
	for _, b := range slices.Backward(c.Batches) {
		n.lsns = n.lsns[:0]
		err := base.Walk(ctx, b, func(lsn fragment.LSN, _ fragment.Micros, e fragment.Entry) bool {
			switch {
			case lsn < c.From || lsn >= c.To:
			case largevalue.IsChunk(e.Headers):
				n.sawChunk = true
			default:
				n.lsns = append(n.lsns, lsn)
			}
			return true
		})
		if err != nil && !errors.Is(err, fragment.ErrCorrupt) { // the read reports damage
			return err
		}
		n.entries += uint64(len(n.lsns))
		if n.start == 0 && n.entries >= n.wanted {
			n.start = n.lsns[n.entries-n.wanted]
		}
	}
	return nil
}
