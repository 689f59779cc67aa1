package groups

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

// The offsets that a shard keeps for the trash are apart from their groups. So no answer shows them, they
// count against no limit of groups, and they outlast a group that expires or is deleted. The first round that
// knows of a restore commits them to the restored logs, before it serves any call.

// positions implements shardlog.Trash.Positions.
func (s *Service) positions(of shardlog.Table, in func(fragment.LogID) bool) iter.Seq2[fragment.LogID, shardlog.KeptPosition] {
	t := of.(*table)
	return func(yield func(fragment.LogID, shardlog.KeptPosition) bool) {
		for name, g := range t.groups {
			for log, o := range g.offsets {
				if !in(log) {
					continue
				}
				p := shardlog.KeptPosition{Name: name, LSN: o.LSN(), Metadata: o.Metadata, Token: g.token, Retention: o.Retention}
				p.Mirrored = o.Epoch == epochMirrored
				if !yield(log, p) {
					return
				}
			}
		}
	}
}

// Log returns the id of a shard's log; 0 if this node knows none.
func (s *Service) Log(shard int) fragment.LogID { return s.shards.Log(shard) }

// Restore returns once the groups of a shard that exists have their offsets in the logs of item.Restored.
// This node must know those logs.
func (s *Service) Restore(ctx context.Context, shard int, item *fsm.TrashItem) (shardlog.KeptOutcome, error) {
	return shardlog.Do(ctx, s.shards.Shard(shard, s.shards.Log(shard)), true, func(_ context.Context, t *table) (shardlog.KeptOutcome, error) {
		outcome, _ := shardlog.Restored(t, item) // the round began with restore; without offsets, that stores no outcome
		outcome.Denied = s.countDenied(t, item)
		return outcome, nil
	})
}

// countDenied counts the groups whose kept offsets a restore leaves out.
func (s *Service) countDenied(t *table, item *fsm.TrashItem) int {
	positions, _ := s.shards.Kept(t, item) // the outcome tells of an eviction
	denied := make(map[string]bool)
	for _, p := range positions {
		if !item.RestoredGroups.Covers(p.Name) {
			denied[p.Name] = true
		}
	}
	return len(denied)
}

// restore implements shardlog.Trash.Restore.
func (s *Service) restore(into shardlog.Table, item *fsm.TrashItem) {
	t := into.(*table)
	logs := s.shards.RestoredLogs(item)
	if logs == nil {
		return
	}
	if _, done := shardlog.Restored(t, item); !done {
		s.restoreOffsets(t, item, logs)
	}
	if item.Reason == fsm.TrashDeleted && hasTopicName(logs[0]) {
		t.movePending(item)
	}
}

func hasTopicName(l *fsm.Log) bool {
	name, _ := fsm.SplitPartition(l.Name)
	_, ok := topics.NameOf(name)
	return ok
}

func (s *Service) restoreOffsets(t *table, item *fsm.TrashItem, logs []*fsm.Log) {
	positions, evicted := s.shards.Kept(t, item)
	if len(positions) == 0 && !evicted {
		return
	}
	byGroup := map[string][]shardlog.KeptPosition{}
	for _, p := range positions {
		if item.RestoredGroups.Covers(p.Name) {
			byGroup[p.Name] = append(byGroup[p.Name], p)
		}
	}
	outcome := shardlog.KeptOutcome{Lost: evicted}
	for name, own := range byGroup {
		if !hasTopicName(logs[0]) {
			outcome.Refused++
			continue
		}
		lowered, err := s.restoreGroup(t, name, own, logs)
		if err != nil {
			s.cfg.Logger.Warn("a group does not get its offsets in a restored topic", "group", name, "log", logs[0].Name, "err", err)
			outcome.Refused++
			continue
		}
		outcome.Restored++
		if lowered {
			outcome.Lowered++
		}
	}
	shardlog.SetRestored(t, item, outcome)
}

// restoreGroup commits a group's kept offsets in the logs in which it has none. It reports whether one was beyond its log's end.
func (s *Service) restoreGroup(t *table, name string, positions []shardlog.KeptPosition, logs []*fsm.Log) (lowered bool, _ error) {
	g := cmp.Or(t.groups[name], newStored())
	var offsets []Offset
	for _, p := range positions {
		l := logs[p.Partition]
		if _, committed := g.offsets[l.ID]; committed {
			continue
		}
		lsn := min(p.LSN, l.Fork.Start())
		lowered = lowered || lsn < p.LSN
		o := Offset{Log: l.ID, Next: int64(lsn) - 1, Metadata: p.Metadata, Retention: p.Retention}
		if p.Mirrored && len(g.generation.Members) == 0 { // members begin to use the offset at once
			o.Epoch = epochMirrored
		}
		offsets = append(offsets, o)
	}
	return lowered, s.commit(t, name, cmp.Or(g.token, positions[0].Token), offsets)
}

// movePending makes the offsets that open transactions have in deleted logs count for the restored ones.
func (t *table) movePending(item *fsm.TrashItem) {
	restored := make(map[fragment.LogID]fragment.LogID, len(item.Logs))
	for p, l := range item.Logs {
		restored[l.ID] = item.Restored + fragment.LogID(p)
	}
	moves := func(o pendingOffset) bool { return restored[o.Log] != 0 && item.RestoredGroups.Covers(o.group) }
	for _, p := range t.pending {
		if !slices.ContainsFunc(p.offsets, moves) {
			continue
		}
		p.offsets = slices.Clone(p.offsets)
		for i, o := range p.offsets {
			if moves(o) {
				p.offsets[i].Log = restored[o.Log]
			}
		}
		t.setPending(p)
	}
}

// end is table.end. A transaction may commit offsets in a topic that was deleted while it was open. Its results
// in other topics count, so the trash must have those offsets.
func (s *Service) end(t *table, d txn.Decision) {
	staged := t.pending[d.Producer].offsets
	before := t.Changes()
	t.end(d)
	if t.Changes() == before {
		return
	}
	logs := make([]fragment.LogID, len(staged))
	for i, o := range staged {
		logs[i] = o.Log
	}
	s.shards.KeepLate(t, logs)
}
