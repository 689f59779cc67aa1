package subscriptions

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
)

// epochsLeap exceeds the moves of a subscription after a backup was taken.
const epochsLeap = 1 << 20

// SetBack implements shardlog.Table. It ends all leases, and makes all receipts late: one from before the recovery may
// name LSNs that now belong to other entries. The position of a prefix is set back when its read is opened.
func (t *table) SetBack(limit shardlog.Limit) error {
	for _, s := range t.subscriptions {
		c, err := s.setBack(limit)
		if err != nil {
			return err
		}
		t.staged = append(t.staged, c)
	}
	t.SetTerm(0)
	return nil
}

func (s *stored) setBack(limit shardlog.Limit) (c change, err error) {
	c = change{action: actionReplace, header: s.header}
	c.header.epoch += epochsLeap
	if s.log != 0 {
		if c.header.next, err = limit(s.name, s.log, s.next); err != nil {
			return c, err
		}
	}
	for id, r := range s.rows {
		end, err := limit(s.name, id.log, r.end())
		if err != nil {
			return c, err
		}
		c.rows = append(c.rows, rowChange{actionReplace, r.clipped(end)})
	}
	return c, nil
}

// Stored is the positions.Lister of the subscriptions of single logs.
func Stored(ctx context.Context, logs positions.Offline) (all []positions.Position, _ error) {
	err := eachOfLog(ctx, logs, func(s *stored) {
		// The time of its last answer is not stored, so that may be any.
		all = append(all, positions.Position{Kind: noun, Name: s.name, Log: s.log, LSN: s.next, Committed: now()})
	})
	return all, err
}

// BackedUp calls each with the subscriptions of single logs in a backup. next is the first LSN that is not done.
func BackedUp(ctx context.Context, logs positions.Offline, each func(log fragment.LogID, name string, config api.SubscriptionConfig, next fragment.LSN)) error {
	return eachOfLog(ctx, logs, func(s *stored) {
		next := s.next
		for _, r := range s.rows {
			if len(r.spans) > 0 {
				next = min(next, r.head())
			}
		}
		each(s.log, s.name, s.config, next)
	})
}

func eachOfLog(ctx context.Context, logs positions.Offline, each func(*stored)) error {
	return shardlog.Stored(ctx, logs, noun, newTable, func(t *table) {
		for _, s := range t.subscriptions {
			if s.log != 0 {
				each(s)
			}
		}
	})
}
