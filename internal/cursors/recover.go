package cursors

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/cursors/positions"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/wal/api"
)

// epochsLeap exceeds the epochs that a shard can have given out after a backup was taken.
const epochsLeap = 1 << 32

// setBack changes the cursors that are beyond what a recovery kept of their log, and fences their
// readers. It comes first in a round, so the shard's first entry after a recovery has the changes.
// The recovery itself has set the holds back.
func (sh *shard) setBack(ctx context.Context) (err error) {
	t, s := sh.table, sh.s
	if t.checked || t.count == 0 {
		return nil
	}
	if t.recovery == nil {
		c := positions.Cluster{View: s.cfg.Meta.View, Confirm: s.confirm, Tail: s.cfg.Logs.Tail}
		if t.recovery, err = positions.Find(ctx, c, sh.log, t.tail-1); t.recovery == nil {
			t.checked = err == nil
			return err
		}
	}
	var changed []record
	for _, names := range t.logs {
		for _, r := range names {
			limit, err := t.recovery.Limit(ctx, r.log, r.next)
			if errs.Has[*api.DataLossError](err) || errors.Is(err, fragment.ErrCorrupt) {
				// One damaged log must not make the cursors of the others unusable.
				s.cfg.Logger.Error("a cursor may be beyond the end of its log: check it with wpd cursor list", "log", uint64(r.log), "cursor", r.name, "err", err)
			} else if err != nil {
				return err
			}
			if limit < r.next {
				r.next = limit
				changed = append(changed, r)
			}
		}
	}
	if t.checked = len(changed) == 0; !t.checked {
		t.epoch += epochsLeap
	}
	for _, r := range changed {
		t.epoch++
		r.epoch, r.updated = t.epoch, now()
		t.change(r)
	}
	return nil
}

// Stored is the positions.Lister of cursors.
func Stored(ctx context.Context, logs positions.Offline) (all []positions.Position, _ error) {
	for i := range shards {
		l, ok := logs.LogByName(shardName(i))
		if !ok {
			continue
		}
		t, err := loadOffline(ctx, logs, l)
		if err != nil {
			return nil, fmt.Errorf("read %s: %w", l.Name, err)
		}
		for _, names := range t.logs {
			for _, r := range names {
				all = append(all, positions.Position{Kind: "cursor", Name: r.name, Log: r.log, LSN: r.next})
			}
		}
	}
	return all, nil
}

// loadOffline returns the table that a node will load, by catchUp or by salvage.
func loadOffline(ctx context.Context, logs positions.Offline, l *fsm.Log) (*table, error) {
	var base fragment.LSN // that the last entry names
	replay := func(from fragment.LSN) (*table, error) {
		t := newTable()
		for stored, err := range logs.Read(ctx, l, from) {
			if err != nil {
				return nil, err
			}
			e, err := decodeEntry(stored.Data)
			if err != nil {
				return nil, fmt.Errorf("entry %d: %w", stored.LSN, err)
			}
			base = e.base
			t.replay(stored.LSN, e, len(stored.Data))
		}
		return t, nil
	}
	end, err := logs.End(ctx, l)
	if err != nil {
		return nil, err
	}
	t, err := replay(max(end, 1) - 1)
	if err == nil && t.base == 0 && base != 0 {
		t, err = replay(base)
	}
	if err == nil && t.base == 0 { // the newest snapshot is lost
		t, err = replay(0)
	}
	return t, err
}
