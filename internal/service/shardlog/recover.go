package shardlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/wal/api"
)

// setBack changes the positions that are beyond what a recovery kept of their log. It comes first
// in a round, so the shard's first complete entry after a recovery has the changes.
func (sh *Shard) setBack(ctx context.Context) (err error) {
	t, p := sh.table, sh.table.progress()
	cfg := &sh.set.cfg
	if p.checked || p.applied == 0 {
		return nil
	}
	if p.recovery == nil {
		c := positions.Cluster{View: cfg.Meta.View, Confirm: sh.set.Confirm, Tail: cfg.Logs.Tail}
		var history positions.History
		if cfg.History != nil {
			history = cfg.History()
		}
		p.recovery, err = positions.Find(ctx, c, history, sh.Log, p.applied)
		if p.recovery == nil {
			p.checked = err == nil
			return err
		}
	}
	limit := func(name string, log fragment.LogID, lsn fragment.LSN) (fragment.LSN, error) {
		limit, err := p.recovery.Limit(ctx, log, p.recovery.LimitInTrash(log, lsn))
		if errs.Has[*api.DataLossError](err) || errors.Is(err, fragment.ErrCorrupt) {
			// One damaged log must not make the positions in the others unusable.
			cfg.Logger.Error(fmt.Sprintf("a %[1]s may be beyond the end of its log: check it with wpd %[1]s list", cfg.Noun), "log", uint64(log), cfg.Noun, name, "err", err)
			return limit, nil
		}
		return limit, err
	}
	if err = t.SetBack(limit); err == nil {
		err = sh.setBackKept(limit)
	}
	if err != nil {
		t.Settle(false)
		return err
	}
	p.checked = changes(t) == 0
	return nil
}

// Stored calls each with the tables that the nodes will load after a recovery.
func Stored[T Table](ctx context.Context, logs positions.Offline, noun string, newTable func() T, each func(T)) error {
	for i := range Count {
		l, ok := logs.LogByName(logName(noun, i))
		if !ok {
			continue
		}
		t, err := loadOffline(ctx, logs, l, newTable)
		if err != nil {
			return fmt.Errorf("read %s: %w", l.Name, err)
		}
		each(t)
	}
	return nil
}

// loadOffline returns the table that a node will load, by catchUp or by salvage.
func loadOffline[T Table](ctx context.Context, logs positions.Offline, l *fsm.Log, newTable func() T) (T, error) {
	var base fragment.LSN // that the last entry names
	load := func(from fragment.LSN) (T, error) {
		t := newTable()
		for stored, err := range logs.Read(ctx, l, from) {
			if err != nil {
				return t, err
			}
			if base, err = replay(t, stored.LSN, stored.Data); err != nil {
				return t, fmt.Errorf("entry %d: %w", stored.LSN, err)
			}
		}
		return t, nil
	}
	end, err := logs.End(ctx, l)
	if err != nil {
		return newTable(), err
	}
	t, err := load(max(end, 1) - 1)
	if err == nil && t.progress().base == 0 && base != 0 {
		t, err = load(base)
	}
	if err == nil && t.progress().base == 0 { // the newest snapshot is lost
		t, err = load(0)
	}
	return t, err
}
