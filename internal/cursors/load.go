package cursors

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// catchUp makes the table show all that was stored before the call.
func (sh *shard) catchUp(ctx context.Context) error {
	t := sh.table
	tail, err := sh.s.cfg.Logs.Tail(ctx, sh.log, api.Level{Linearizable: true})
	if err != nil || tail <= t.tail {
		return err
	}
	from, lost := t.tail, false
	noteLoss := func(*api.DataLossError) { lost = true }
	err = sh.read(ctx, api.FromLSN, tail-1, tail, func(_ fragment.LSN, e entry, _ int) { from = max(from, e.base) }, noteLoss)
	if err == nil && !lost {
		err = sh.read(ctx, api.FromLSN, from, tail, t.replay, noteLoss)
	}
	if err != nil {
		sh.table = newTable() // it may have passed a loss
	} else if lost {
		err = sh.salvage(ctx, tail)
	}
	return err
}

// salvage builds the table from all that can still be read. Cursors may go back to earlier
// positions or vanish. Refusing instead would leave the shard unusable for ever.
func (sh *shard) salvage(ctx context.Context, tail fragment.LSN) error {
	sh.table = newTable()
	t := newTable()
	err := sh.read(ctx, api.FromEarliest, 0, tail, t.replay, func(loss *api.DataLossError) {
		sh.s.cfg.Logger.Error("updates of cursors are lost: check their positions with wpd cursor list", "shard", sh.name, "err", loss)
		t.epoch += uint64(loss.To-loss.From) * roundCallsMax // as many as these entries can have given out
	})
	if err == nil {
		t.tail, t.base = tail, 0
		sh.table = t
	}
	return err
}

// read passes on the entries of the shard's log up to an LSN that is durable.
func (sh *shard) read(ctx context.Context, from api.From, lsn, to fragment.LSN, each func(fragment.LSN, entry, int), lost func(*api.DataLossError)) error {
	stream, err := sh.s.cfg.Logs.Read(ctx, api.ReadRequest{Log: sh.log, From: from, Value: uint64(lsn), To: to, Level: api.Level{AtLeast: to - 1}})
	if err != nil {
		return err
	}
	defer stream.Close()
	for {
		chunk, err := stream.Next(ctx)
		switch loss, isLoss := errors.AsType[*api.DataLossError](err); {
		case isLoss:
			lost(loss)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		for _, b := range chunk.Batches {
			if b.From() < chunk.From || b.From() >= chunk.To {
				continue
			}
			e, err := sh.decode(b)
			if err != nil {
				return fmt.Errorf("entry %d of %s: %w", b.From(), sh.name, err)
			}
			each(b.From(), e, b.RawLen())
		}
	}
}

// decode returns the entry of a batch. A shard's batches have one each.
func (sh *shard) decode(b fragment.Batch) (entry, error) {
	if err := b.Verify(sh.log); err != nil {
		return entry{}, err
	}
	entries, err := b.Entries()
	if err != nil {
		return entry{}, err
	}
	e, ok := entries.Next()
	if !ok {
		return entry{}, entries.Err()
	}
	return decodeEntry(e.Data)
}
