package cursors

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
)

// The cursors of a log that hold back retention share one hold in the metadata. Commits only
// move cursors forward, so the hold may follow them late.
//
// A node may be paused, and propose what it computed from an old table. So a hold is never
// moved. Its name says which tail of the shard's log it was computed from, and two rules apply:
//
//  1. A call that makes a cursor hold, or sets one that does, creates a hold before its entry
//     is appended at that tail.
//  2. A node with the table as of some tail releases only holds of earlier tails, and only while
//     a newer hold covers that table.
//
// A late proposal can then only keep more than is needed, until the next pass.

// HoldPrefix begins the names of these holds.
const HoldPrefix = "wpd.cursors/"

const holdName = HoldPrefix + "%d-%d"

type hold struct {
	asOf fragment.LSN // tail of the shard's log
	from fragment.LSN
}

func (h hold) public() api.Hold {
	return api.Hold{Name: fmt.Sprintf(holdName, uint64(h.asOf), uint64(h.from)), From: h.from}
}

// holdsOf returns those holds of a log that are for cursors. One that a recovery has set back
// keeps more than its name says.
func holdsOf(l *fsm.Log) (all []hold) {
	for _, x := range l.Holds {
		var h hold
		if _, err := fmt.Sscanf(x.Name, holdName, &h.asOf, &h.from); err == nil && h.public().Name == x.Name && x.From <= h.from {
			all = append(all, h)
		}
	}
	return all
}

// floors is what the holding cursors of a shard need.
type floors struct {
	asOf, base fragment.LSN
	of         map[fragment.LogID]fragment.LSN
}

// floorsOf also frees the cursors of deleted logs, which an idle shard would keep. It counts as a write, so that its
// round first keeps them for the trash.
func (s *Service) floorsOf(ctx context.Context, sh *shard) (floors, error) {
	return shardlog.Do(ctx, sh, true, func(_ context.Context, t *table) (floors, error) {
		s.shards.Drop(t)
		f := floors{asOf: t.CompleteTail(), base: t.Base(), of: map[fragment.LogID]fragment.LSN{}}
		need := func(r record) {
			if old, ok := f.of[r.log]; r.hold && (!ok || r.next < old) {
				f.of[r.log] = r.next
			}
		}
		for _, names := range t.logs {
			for _, r := range names {
				need(r)
			}
		}
		for _, r := range t.replaced { // what this round has changed is not stored as of that tail
			need(r)
		}
		return f, nil
	})
}

// moveHolds brings the holds of some logs of a shard in line with their cursors.
func (s *Service) moveHolds(ctx context.Context, sh *shard, logs []fragment.LogID) error {
	f, err := s.floorsOf(ctx, sh)
	if err != nil {
		return err
	}
	return s.applyFloors(ctx, f, logs)
}

func (s *Service) applyFloors(ctx context.Context, f floors, logs []fragment.LogID) (err error) {
	for _, log := range logs {
		if failed := s.applyFloor(ctx, log, f.asOf, f.of[log]); failed != nil && !errors.Is(failed, api.ErrDeleted) && err == nil {
			err = fmt.Errorf("move the hold of the cursors of log %d: %w", log, failed)
		}
	}
	return err
}

// applyFloor replaces the holds from before asOf by one at floor, or by none if that is 0.
func (s *Service) applyFloor(ctx context.Context, log fragment.LogID, asOf, floor fragment.LSN) error {
	var l *fsm.Log
	s.cfg.Meta.View(func(m *fsm.State) { l, _ = m.Log(log) })
	if l == nil {
		return nil
	}
	holds := holdsOf(l)
	var keep hold
	if floor != 0 {
		keep = hold{asOf, max(floor, l.Start())} // it is below only if an operator has released the hold
		var newest fragment.LSN
		for _, h := range holds {
			if h.asOf <= asOf {
				newest = max(newest, h.asOf)
			}
		}
		if same := (hold{newest, keep.from}); slices.Contains(holds, same) {
			keep = same
		} else if _, err := s.cfg.Logs.SetHold(ctx, log, keep.public()); errs.Has[*api.TrimmedError](err) {
			return nil // a newer hold has replaced it already
		} else if err != nil {
			return err
		}
	}
	for _, h := range holds {
		if h == keep || h.asOf >= asOf {
			continue
		}
		if err := s.cfg.Logs.ReleaseHold(ctx, log, h.public().Name); err != nil && !errors.Is(err, api.ErrNotFound) {
			return err
		}
	}
	return nil
}
