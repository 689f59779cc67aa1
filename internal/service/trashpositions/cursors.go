package trashpositions

import (
	"context"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/cursors"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

// pageMax keeps a page of cursors within one message.
const pageMax = 4096

// RestoreCursors implements cursors.Config.Restore.
func (s *Service) RestoreCursors(ctx context.Context, item *fsm.TrashItem, shard int) error {
	_, err := s.restoreCursors(ctx, item, shard)
	return err
}

// restoreCursors gives their cursors to the restored logs of one shard. It creates the shard only if there are any.
func (s *Service) restoreCursors(ctx context.Context, item *fsm.TrashItem, shard int) (shardlog.KeptOutcome, error) {
	if !slices.ContainsFunc(s.sources(item, shard), func(log fragment.LogID) bool { return log != 0 }) {
		return shardlog.KeptOutcome{}, nil
	}
	log := s.Cursors.Log(shard)
	if log == 0 {
		positions, evicted, err := s.fetchCursors(ctx, item, shard)
		if err != nil || len(positions) == 0 {
			return shardlog.KeptOutcome{Lost: evicted}, err
		}
		if log, err = s.Cursors.CreateShard(ctx, shard); err != nil {
			return shardlog.KeptOutcome{}, err
		}
	}
	a, err := s.ask(ctx, log, &request{Step: peerv1.CarryStep_CARRY_STEP_RESTORE_CURSORS, Shard: uint32(shard), Item: uint64(item.ID)})
	if err != nil {
		return shardlog.KeptOutcome{}, fmt.Errorf("restore the cursors of shard %d: %w", shard, err)
	}
	return outcomeOf(a), nil
}

// targetOf returns the shard of a partition's restored log.
func targetOf(item *fsm.TrashItem, partition int) int {
	return cursors.ShardOf(item.Restored + fragment.LogID(partition))
}

// sources returns, by shard, the logs of those that may have kept cursors for a target shard, and 0 for the others.
func (s *Service) sources(item *fsm.TrashItem, target int) []fragment.LogID {
	logs := make([]fragment.LogID, shardlog.Count)
	for p, l := range item.Logs {
		if source := cursors.ShardOf(l.ID); targetOf(item, p) == target && logs[source] == 0 {
			logs[source] = s.Cursors.Log(source)
		}
	}
	return logs
}

// fetchCursors returns the cursors that were kept for the restored logs of a shard.
func (s *Service) fetchCursors(ctx context.Context, item *fsm.TrashItem, target int) (_ []shardlog.KeptPosition, evicted bool, _ error) {
	sources := s.sources(item, target)
	bySource := make([][]shardlog.KeptPosition, len(sources))
	outcome, err := eachShard(func(source int) (outcome shardlog.KeptOutcome, _ error) {
		var after *peerv1.KeptCursor
		for more := sources[source] != 0; more; {
			page, err := s.ask(ctx, sources[source], &request{
				Step: peerv1.CarryStep_CARRY_STEP_LIST_CURSORS, Shard: uint32(source), Item: uint64(item.ID), ForShard: uint32(target), After: after,
			})
			if err != nil {
				return outcome, fmt.Errorf("read the cursors that shard %d has kept: %w", source, err)
			}
			for _, c := range page.GetCursors() {
				bySource[source] = append(bySource[source], positionOf(c))
				after = c
			}
			outcome.Add(outcomeOf(page))
			more = page.GetMore()
		}
		return outcome, nil
	})
	return slices.Concat(bySource...), outcome.Lost, err
}

func positionOf(c *peerv1.KeptCursor) shardlog.KeptPosition {
	return shardlog.KeptPosition{Partition: int(c.GetPartition()), Name: c.GetName(), LSN: fragment.LSN(c.GetNextLsn()), Hold: c.GetHold()}
}

func (s *Service) listCursors(ctx context.Context, item *fsm.TrashItem, q *request) (*response, error) {
	positions, evicted, err := s.Cursors.Kept(ctx, int(q.GetShard()), item)
	if err != nil {
		return nil, err
	}
	page := &response{Lost: evicted}
	after := positionOf(q.GetAfter()) // without one, it precedes all cursors, since none has the empty name
	for _, p := range positions {
		if targetOf(item, p.Partition) != int(q.GetForShard()) || shardlog.CompareKept(p, after) <= 0 {
			continue
		}
		if len(page.Cursors) == pageMax {
			page.More = true
			break
		}
		page.Cursors = append(page.Cursors, &peerv1.KeptCursor{Partition: uint32(p.Partition), Name: p.Name, NextLsn: uint64(p.LSN), Hold: p.Hold})
	}
	return page, nil
}
