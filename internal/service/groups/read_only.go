package groups

import (
	"context"
	"slices"

	"github.com/wpd-io/wpd/internal/service/shardlog"
)

// A read-only instance has no coordinators, so it describes groups from their shard's table alone. That has
// the members of the last complete generation, and knows of no rebalance in progress.

// describeStored is describe for a read-only instance.
func (s *Service) describeStored(ctx context.Context, name string) (Description, error) {
	return readTable(ctx, s, ShardOf(name), func(t *table) (Description, error) {
		d, exists := t.describeWithMembers(name, true)
		if !exists {
			return d, notFound(name)
		}
		return d, nil
	})
}

// listStored is listShard for a read-only instance.
func (s *Service) listStored(ctx context.Context, shard int, offsets bool) ([]Description, error) {
	return readTable(ctx, s, shard, func(t *table) (all []Description, _ error) {
		for name := range t.groups {
			if d, exists := t.describeWithMembers(name, offsets); exists {
				all = append(all, d)
			}
		}
		return all, nil
	})
}

// readTable calls f with the current table of a shard that exists.
func readTable[R any](ctx context.Context, s *Service, shard int, f func(*table) (R, error)) (R, error) {
	return shardlog.Do(ctx, s.shards.Shard(shard, s.shards.Log(shard)), false, func(_ context.Context, t *table) (R, error) { return f(t) })
}

func (t *table) describeWithMembers(name string, offsets bool) (_ Description, exists bool) {
	d := t.describe(name, offsets)
	if d.stored == 0 {
		return d, d.used != 0
	}
	d.Generation = *t.groups[name].generation
	d.Members = slices.Clone(d.Members)
	d.State = Stable
	if d.Incremental && slices.ContainsFunc(d.Members, func(m Member) bool { return !m.Consumer.reached(d.Number) }) {
		d.State = Reconciling
	}
	return d, true
}
