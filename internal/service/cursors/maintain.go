package cursors

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/shardlog"
)

// Maintain lets holds follow their cursors, and trims the shards' logs to their newest snapshots.
// With all it handles every shard, otherwise this node's share. It proposes nothing if no cursor
// has changed.
func (s *Service) Maintain(ctx context.Context, all bool) error {
	chosen := s.shards.Choose(all)
	if len(chosen) == 0 {
		return nil
	}
	var held [shardlog.Count][]fragment.LogID
	s.cfg.Meta.View(func(m *fsm.State) {
		for l := range s.held.Logs(m) {
			held[ShardOf(l.ID)] = append(held[ShardOf(l.ID)], l.ID)
		}
	})
	var errs []error
	for i, sh := range chosen {
		f, err := s.floorsOf(ctx, sh)
		if err == nil {
			logs := slices.AppendSeq(held[i], maps.Keys(f.of))
			slices.Sort(logs)
			err = s.applyFloors(ctx, f, slices.Compact(logs))
		}
		err = errors.Join(err, sh.Trim(ctx, f.base))
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", sh.Name, err))
		}
	}
	return errors.Join(errs...)
}
