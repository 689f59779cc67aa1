package cursors

import (
	"context"

	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/shardlog"
)

// epochsLeap exceeds the epochs that a shard can have given out after a backup was taken.
const epochsLeap = 1 << 32

// SetBack implements shardlog.Table, and fences the readers of the cursors that it changes.
// The recovery itself has set the holds back.
func (t *table) SetBack(limit shardlog.Limit) error {
	var changed []record
	for _, names := range t.logs {
		for _, r := range names {
			next, err := limit(r.name, r.log, r.next)
			if err != nil {
				return err
			}
			if next < r.next {
				r.next = next
				changed = append(changed, r)
			}
		}
	}
	if len(changed) > 0 {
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
	err := shardlog.Stored(ctx, logs, noun, newTable, func(t *table) {
		for _, names := range t.logs {
			for _, r := range names {
				all = append(all, positions.Position{Kind: noun, Name: r.name, Log: r.log, LSN: r.next, Committed: r.updated})
			}
		}
	})
	return all, err
}
