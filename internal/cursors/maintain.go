package cursors

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
)

// Maintain lets holds follow their cursors, and trims the shards' logs to their newest snapshots.
// With all it handles every shard, otherwise this node's share. It proposes nothing if no cursor
// has changed.
func (s *Service) Maintain(ctx context.Context, all bool) error {
	chosen := s.choose(all)
	if len(chosen) == 0 {
		return nil
	}
	var held [shards][]fragment.LogID
	s.cfg.Meta.View(func(m *fsm.State) {
		for l := range m.Logs("") {
			if len(holdsOf(l)) > 0 {
				held[shardOf(l.ID)] = append(held[shardOf(l.ID)], l.ID)
			}
		}
	})
	var errs []error
	for i, sh := range chosen {
		f, err := sh.floors(ctx)
		if err == nil {
			logs := slices.AppendSeq(held[i], maps.Keys(f.of))
			slices.Sort(logs)
			err = s.applyFloors(ctx, f, slices.Compact(logs))
		}
		if f.base > s.first(sh.log) {
			err = errors.Join(err, s.cfg.Logs.Trim(ctx, sh.log, f.base))
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", sh.name, err))
		}
	}
	return errors.Join(errs...)
}

// choose returns all shards that exist, or this node's share: those that it writes and, on the
// leader, those that nobody writes. It frees the memory of the others.
func (s *Service) choose(all bool) map[int]*shard {
	leads, me := s.cfg.Meta.Leads(), s.cfg.Meta.Identity()
	var logs [shards]fragment.LogID
	s.cfg.Meta.View(func(m *fsm.State) {
		for i := range shards {
			if l, ok := m.LogByName(shardName(i)); ok {
				if c, attached := m.Owner(l.ID); all || attached && c.Node == me || !attached && leads {
					logs[i] = l.ID
				}
			}
		}
	})
	chosen := map[int]*shard{}
	for i, log := range logs {
		if log != 0 {
			chosen[i] = s.shard(i, log)
			continue
		}
		s.mu.Lock()
		s.shards[i] = nil // its waiting calls are still served
		s.mu.Unlock()
	}
	return chosen
}
