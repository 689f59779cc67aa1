package shardlog

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
)

// catchUp makes the table show all that was stored before the call.
func (sh *Shard) catchUp(ctx context.Context) error {
	if err := sh.stillWaits(); err != nil {
		return err
	}
	t := sh.table
	tail, _, err := sh.set.cfg.Logs.Tail(ctx, sh.Log, api.Level{Linearizable: true})
	if err != nil || tail <= t.progress().Tail() {
		return err
	}
	var base fragment.LSN // stays 0 if the log's end is lost, or has parts that no snapshot precedes
	lost := false
	noteLoss := func(*api.DataLossError) error { // salvage judges it, because these reads may begin within its range
		lost = true
		return nil
	}
	err = sh.read(ctx, api.FromLSN, tail-1, tail, sh.set.cfg.NewTable(), func(named fragment.LSN) { base = named }, noteLoss)
	if err == nil && base != 0 {
		err = sh.read(ctx, api.FromLSN, max(t.progress().Tail(), base), tail, t, nil, noteLoss)
	}
	if err != nil {
		sh.table = sh.set.cfg.NewTable() // it may have passed a loss
	} else if lost || base == 0 {
		err = sh.salvage(ctx, tail)
	}
	// The entries have what their writer dropped to make room. With that, the table could exceed its limits.
	sh.set.Drop(sh.table)
	return err
}

// salvage builds the table from all that can still be read. Positions may go back
// or vanish.
func (sh *Shard) salvage(ctx context.Context, tail fragment.LSN) error {
	sh.table = sh.set.cfg.NewTable()
	t := sh.set.cfg.NewTable()
	err := sh.read(ctx, api.FromEarliest, 0, tail, t, nil, func(loss *api.DataLossError) error {
		if err := sh.admitLoss(loss, tail); err != nil {
			return err
		}
		sh.set.cfg.Logger.Error(fmt.Sprintf("updates of %[1]ss are lost: check them with wpd %[1]s list", sh.set.cfg.Noun), "shard", sh.Name, "err", loss)
		t.Lost(uint64(loss.To - loss.From))
		t.progress().applied = min(loss.To, tail) - 1
		return nil
	})
	if err == nil {
		t.progress().last, t.progress().base = tail-1, 0
		sh.table = t
	}
	return err
}

// read replays the entries of the shard's log, up to an LSN that is durable, into a table. each,
// unless nil, gets their bases.
func (sh *Shard) read(ctx context.Context, from api.From, lsn, to fragment.LSN, t Table, each func(base fragment.LSN), lost func(*api.DataLossError) error) error {
	stream, err := sh.set.cfg.Logs.Read(ctx, api.ReadRequest{Log: sh.Log, From: from, Value: uint64(lsn), To: to, Level: api.Level{AtLeast: to - 1}})
	if err != nil {
		return err
	}
	defer stream.Close()
	for {
		chunk, err := stream.Next(ctx)
		switch loss, isLoss := errors.AsType[*api.DataLossError](err); {
		case isLoss:
			if err := lost(loss); err != nil {
				return err
			}
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		}
		for _, b := range chunk.Batches {
			if b.From() < chunk.From || b.From() >= chunk.To {
				continue
			}
			base, err := sh.replayBatch(t, b)
			if err != nil {
				return fmt.Errorf("entry %d of %s: %w", b.From(), sh.Name, err)
			}
			if each != nil {
				each(base)
			}
		}
	}
}

// replayBatch replays the entry of a batch. A shard's batches have one each.
func (sh *Shard) replayBatch(t Table, b fragment.Batch) (fragment.LSN, error) {
	if err := b.Verify(sh.Log); err != nil {
		return 0, err
	}
	entries, err := b.Entries()
	if err != nil {
		return 0, err
	}
	e, ok := entries.Next()
	if !ok {
		return 0, entries.Err()
	}
	return replay(t, b.From(), e.Data)
}
