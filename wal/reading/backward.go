package reading

import (
	"context"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/base"
	"github.com/wpd-io/wpd/wal/txn"
)

// A backward read is a series of forward reads, each of one window of the log: see backward_window.go. So it has
// the forward stream's rules for transactions, cleaning, forks, losses and encryption.

// Open opens the stream of any request. forward opens one that has neither Backward nor LastOmitsChunks.
func Open(ctx context.Context, forward txn.ReadFunc, r api.ReadRequest) (api.Stream, error) {
	omitsChunks := r.LastOmitsChunks && r.From == api.FromLast
	r.LastOmitsChunks = false
	switch {
	case r.Backward:
		return openBackward(ctx, forward, r)
	case omitsChunks:
		return openLast(ctx, forward, r)
	}
	return forward(ctx, r)
}

// backward gives the chunks of a log from a position down. It implements api.Stream.
type backward struct {
	windows *windows
	to      fragment.LSN // the request's
	limited bool
	left    uint64 // entries until the limit
	closed  bool

	// Why the read may lack the newest entries; see api.Chunk.
	openTransaction, tailUnconfirmed bool
}

func openBackward(ctx context.Context, forward txn.ReadFunc, r api.ReadRequest) (api.Stream, error) {
	switch {
	case r.Follow:
		return nil, fmt.Errorf("%w: a backward read cannot follow; read the last entries forwards to follow after them", api.ErrInvalid)
	case r.From == api.FromEarliest || r.From == api.FromLast:
		return nil, fmt.Errorf("%w: a backward read starts at the tail, an LSN or a time; its limit sets the number of entries", api.ErrInvalid)
	}
	b := &backward{to: r.To, limited: r.Limit != 0, left: r.Limit}
	start, err := b.findStart(ctx, forward, r)
	if err != nil {
		return nil, err
	}
	floor := max(r.To, 1)
	if r.Until != 0 {
		until := api.ReadRequest{Log: r.Log, From: api.FromTime, Time: r.Until, Uncommitted: true, Level: api.Level{AtLeast: start - 1}}
		lsn, err := positionOf(ctx, forward, until)
		if err != nil {
			return nil, err
		}
		floor = max(floor, lsn)
	}
	b.windows = newWindows(forward, r, floor, start)
	return b, nil
}

// findStart returns the LSN before which the read begins. The forward read that finds it also makes the
// request's checks, such as those of its level and its history.
func (b *backward) findStart(ctx context.Context, forward txn.ReadFunc, r api.ReadRequest) (fragment.LSN, error) {
	r.Backward = false
	r.To, r.Until, r.Limit = 0, 0, 0
	switch r.From {
	case api.FromLSN:
		r.To = fragment.LSN(r.Value) // an empty range needs no confirmation of the tail
		return positionOf(ctx, forward, r)
	case api.FromTime:
		r.Uncommitted = true // the exact position, also in the cleaned part
		return positionOf(ctx, forward, r)
	}
	// Unlike FromTail, this lies beyond the open transactions that the level promises to wait for.
	r.From, r.Value = api.FromLast, 0
	r.Limit = 1
	s, err := forward(ctx, r)
	if err != nil {
		return 0, err
	}
	defer s.Close() //nolint:errcheck // it only frees
	start := s.Position()
	if r.Level.Linearizable {
		return start, nil
	}
	end, err := s.Next(ctx)
	b.openTransaction, b.tailUnconfirmed = end.OpenTransaction, end.TailUnconfirmed
	if err == io.EOF || errs.Has[*api.DataLossError](err) { // a loss lies after the start
		err = nil
	}
	return start, err
}

// positionOf returns the LSN at which a forward read starts.
func positionOf(ctx context.Context, forward txn.ReadFunc, r api.ReadRequest) (fragment.LSN, error) {
	s, err := forward(ctx, r)
	if err != nil {
		return 0, err
	}
	return s.Position(), s.Close()
}

// Position implements api.Stream.
func (b *backward) Position() fragment.LSN { return b.windows.at }

// Close implements api.Stream.
func (b *backward) Close() error {
	b.closed = true
	b.windows.drop()
	return nil
}

// Next implements api.Stream.
func (b *backward) Next(ctx context.Context) (api.Chunk, error) {
	c, err := b.next(ctx)
	c.OpenTransaction, c.TailUnconfirmed = b.openTransaction, b.tailUnconfirmed
	return c, err
}

func (b *backward) next(ctx context.Context) (api.Chunk, error) {
	switch {
	case b.closed:
		return api.Chunk{}, api.ErrClosed
	case b.limited && b.left == 0:
		return api.Chunk{}, io.EOF
	}
	w := b.windows
	c, err := w.next(ctx, b.left)
	if err == io.EOF && b.to != 0 && w.floor < w.first {
		return api.Chunk{}, &api.TrimmedError{LSN: w.floor, First: w.first}
	}
	if err != nil {
		return api.Chunk{}, err
	}
	if b.limited && c.Count() > b.left {
		w.restartAt(c.To)
		if c, err = lastEntries(ctx, w.request.Log, c, b.left); err != nil {
			return api.Chunk{}, err
		}
		w.at = c.From
	}
	w.found += c.Count()
	if b.limited {
		b.left -= c.Count()
	}
	return c, nil
}

// lastEntries returns the end of a chunk that has more than n entries.
func lastEntries(ctx context.Context, log fragment.LogID, c api.Chunk, n uint64) (api.Chunk, error) {
	if !c.Batches[0].Sparse() {
		c.From = c.To - fragment.LSN(n)
		for len(c.Batches) > 1 && c.Batches[0].To() <= c.From {
			c.Batches = c.Batches[1:]
		}
		return c, nil
	}
	block := c.Batches[0]
	if err := block.Verify(log); err != nil { // a part gets checksums of its own, which must not vouch for damaged memory
		return api.Chunk{}, fmt.Errorf("%w: a batch of log %d was damaged in memory: %v", api.ErrUnavailable, log, err)
	}
	rest := c.Count() // entries from the visited one on
	err := base.Walk(ctx, block, func(lsn fragment.LSN, _ fragment.Micros, _ fragment.Entry) bool {
		c.From = lsn
		rest--
		return rest >= n
	})
	if err != nil {
		return api.Chunk{}, err
	}
	part, err := base.Clip(ctx, block, c.From, api.ReadRequest{Log: log})
	c.Batches = []fragment.Batch{part}
	return c, err
}
