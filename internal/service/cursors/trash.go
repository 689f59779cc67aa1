package cursors

import (
	"context"
	"iter"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc"
)

// A restored log has a new id, so its cursors may belong to another shard than the one that has kept them.
// Package carry takes them there. Until the restore has finished, each call about such a log waits for that.

// holdsAtOnce bounds the holds that the restore of one shard proposes at a time.
const holdsAtOnce = 64

// keptPositions implements shardlog.Trash.Positions.
func keptPositions(of shardlog.Table, in func(fragment.LogID) bool) iter.Seq2[fragment.LogID, shardlog.KeptPosition] {
	t := of.(*table)
	return func(yield func(fragment.LogID, shardlog.KeptPosition) bool) {
		for log, names := range t.logs {
			if !in(log) {
				continue
			}
			for _, r := range names {
				if !yield(log, shardlog.KeptPosition{Name: r.name, LSN: r.next, Hold: r.hold}) {
					return
				}
			}
		}
	}
}

// Log returns the id of a shard's log; 0 if this node knows none.
func (s *Service) Log(shard int) fragment.LogID { return s.shards.Log(shard) }

// CreateShard makes the log of a shard, unless it exists, and returns its id.
func (s *Service) CreateShard(ctx context.Context, shard int) (fragment.LogID, error) {
	return s.shards.Create(ctx, shard)
}

// awaitRestored returns once a log that is being restored from the trash has its cursors.
func (s *Service) awaitRestored(ctx context.Context, log fragment.LogID) error {
	if s.cfg.Restore == nil || s.cfg.ReadOnly || rpc.Forwarded(ctx) {
		return nil
	}
	item, known := s.restoredFrom(log)
	if !known {
		if err := s.shards.Confirm(ctx); err != nil {
			return err
		}
		item, _ = s.restoredFrom(log)
	}
	if item == nil {
		return nil
	}
	return s.cfg.Restore(ctx, item, ShardOf(log))
}

// restoredFrom returns the item whose unfinished restore has made a log, or nil. known is false if the log may be
// newer than this node's metadata.
func (s *Service) restoredFrom(log fragment.LogID) (from *fsm.TrashItem, known bool) {
	s.cfg.Meta.View(func(m *fsm.State) {
		known = log <= m.HighestLog()
		from = shardlog.RestoredFrom(m, log)
	})
	return from, known
}

// Kept is shardlog.Set.Kept for a shard that exists. This node must know the item.
func (s *Service) Kept(ctx context.Context, shard int, item *fsm.TrashItem) (_ []shardlog.KeptPosition, evicted bool, _ error) {
	r, err := shardlog.Do(ctx, s.shards.Shard(shard, s.shards.Log(shard)), true, func(_ context.Context, t *table) (r shardlog.KeptRecord, _ error) {
		r.Positions, r.Evicted = s.shards.Kept(t, item)
		return r, nil
	})
	return r.Positions, r.Evicted, err
}

// Restore stores the cursors of those logs of item.Restored that belong to a shard, unless that was done before.
// The shard must exist. fetch returns the cursors, from the shards that have kept them.
func (s *Service) Restore(ctx context.Context, shard int, item *fsm.TrashItem, fetch func() (_ []shardlog.KeptPosition, evicted bool, _ error)) (shardlog.KeptOutcome, error) {
	sh := s.shards.Shard(shard, s.shards.Log(shard))
	type stored struct {
		outcome shardlog.KeptOutcome
		done    bool
	}
	earlier, err := shardlog.Do(ctx, sh, false, func(_ context.Context, t *table) (x stored, _ error) {
		x.outcome, x.done = shardlog.Restored(t, item)
		return x, nil
	})
	if err != nil || earlier.done {
		return earlier.outcome, err
	}
	positions, evicted, err := fetch()
	if err != nil || len(positions) == 0 {
		return shardlog.KeptOutcome{Lost: evicted}, err
	}
	return shardlog.Do(ctx, sh, true, func(ctx context.Context, t *table) (shardlog.KeptOutcome, error) {
		if outcome, done := shardlog.Restored(t, item); done {
			return outcome, nil
		}
		// The shard forgets the outcome with the item, so this call could repeat a restore that has finished.
		logs := s.shards.RestoredLogs(item)
		if from, _ := s.restoredFrom(item.Restored); from == nil || logs == nil {
			return shardlog.KeptOutcome{Lost: true}, nil
		}
		if err := s.holdRestored(ctx, t.Tail(), positions, logs); err != nil {
			return shardlog.KeptOutcome{}, err
		}
		outcome := s.restore(t, positions, logs)
		outcome.Lost = evicted
		shardlog.SetRestored(t, item, outcome)
		return outcome, nil
	})
}

// holdRestored creates the holds that the cursors need before their entry is appended; see holds.go.
func (s *Service) holdRestored(ctx context.Context, asOf fragment.LSN, positions []shardlog.KeptPosition, logs []*fsm.Log) error {
	floors := map[*fsm.Log]fragment.LSN{}
	for _, p := range positions {
		l := logs[p.Partition]
		if old, ok := floors[l]; p.Hold && (!ok || p.LSN < old) {
			floors[l] = p.LSN
		}
	}
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(holdsAtOnce)
	for l, floor := range floors {
		g.Go(func() error {
			from := max(min(floor, l.Fork.Start()), l.Start())
			_, err := s.cfg.Logs.SetHold(ctx, l.ID, hold{asOf, from}.public())
			return err
		})
	}
	return g.Wait()
}

// restore creates those of the cursors that do not exist.
func (s *Service) restore(t *table, positions []shardlog.KeptPosition, logs []*fsm.Log) (outcome shardlog.KeptOutcome) {
	if t.count+len(positions) > perShardMax {
		s.shards.Drop(t)
	}
	t.epoch++ // one for all, because Lost allows for one epoch per call
	for _, p := range positions {
		l := logs[p.Partition]
		r := t.get(key{l.ID, p.Name})
		full := len(t.logs[l.ID]) >= perLogMax || t.count >= perShardMax
		if r.next == 0 && full {
			outcome.Refused++
			continue
		}
		outcome.Restored++
		if r.next != 0 {
			continue
		}
		next := min(p.LSN, l.Fork.Start())
		if next < p.LSN {
			outcome.Lowered++
		}
		t.change(record{key: r.key, next: next, epoch: t.epoch, updated: now(), hold: p.Hold})
	}
	return outcome
}
