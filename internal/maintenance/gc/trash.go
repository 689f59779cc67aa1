package gc

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/changelog"
	"github.com/wpd-io/wpd/wal/logservice"
	"github.com/wpd-io/wpd/wal/retention"
	"github.com/wpd-io/wpd/wal/trash"
)

// EmptyTrash removes the items of the trash that an operator's cycle asks it to, and returns their number.
// It removes none if Collect would refuse to begin.
func (s *Service) EmptyTrash(ctx context.Context, cycle logservice.Cycle) (uint64, error) {
	if err := s.CanCollect(ctx); err != nil {
		return 0, s.recordIfFull(ctx, err)
	}
	items := purgedBy(cycle, s.trashItems())
	n, err := s.purgeTrash(ctx, s.finishRestores(ctx, items), "a cycle was asked for", changelog.Caller(ctx)...)
	return n, s.recordIfFull(ctx, err)
}

// purgedBy removes from items those that a cycle spares.
func purgedBy(cycle logservice.Cycle, items []*fsm.TrashItem) []*fsm.TrashItem {
	return slices.DeleteFunc(items, func(item *fsm.TrashItem) bool { return uint64(item.ID) > cycle.PurgeThrough })
}

// finishRestores finishes the interrupted restores of items, and returns the items that no restore needs any more.
// The others stay for the next cycle. A full disk takes no restored log's state; see purgeForRoom.
func (s *Service) finishRestores(ctx context.Context, items []*fsm.TrashItem) (unneeded []*fsm.TrashItem) {
	for _, item := range items {
		if beingRestored(item) && s.cfg.Restores != nil {
			err := s.Full()
			if err == nil {
				err = s.cfg.Restores.FinishRestore(ctx, item)
			}
			if err != nil {
				s.cfg.Logger.Warn("an item stays in the trash, because its restore has not finished", "name", item.Name(), "item", item.ID, "err", err)
				continue
			}
		}
		unneeded = append(unneeded, item)
	}
	return unneeded
}

func beingRestored(item *fsm.TrashItem) bool { return item.Restored != 0 }

// purgeForRoom removes the oldest items that relieve a short disk, at most so many. It returns their number.
// The items of unfinished restores go last. Those that lie only on chains whose garbage is kept would free nothing, and stay.
func (s *Service) purgeForRoom(ctx context.Context, r *Report, cycle logservice.Cycle, most int, kept []fragment.Epoch) (int, error) {
	items := slices.DeleteFunc(s.trashItems(), func(item *fsm.TrashItem) bool { return liesOnlyOn(item, kept) })
	if len(items) == 0 || cycle.KeepsTrash() || s.unlessPaused() != nil {
		return 0, nil
	}
	items, err := s.relieving(ctx, items)
	if len(items) == 0 {
		return 0, err
	}
	candidates := slices.DeleteFunc(slices.Clone(items), beingRestored)
	if len(candidates) == 0 {
		candidates = items[:1]
		s.cfg.Logger.Warn("an unfinished restore loses its item, so the restored log may lack producers, commits and positions", "name", items[0].Name(), "item", items[0].ID)
	}
	oldest := candidates[:min(most, len(candidates))]
	s.cfg.Logger.Warn("the bucket's disk is short of space, so the trash loses its oldest items early",
		"items", len(oldest), "left", len(s.trashItems())-len(oldest), "oldest", oldest[0].Name())
	n, err := s.purgeTrash(ctx, oldest, "the bucket's disk is short of space")
	s.metrics.purgedEarly.Add(float64(n))
	r.PurgedItems += n
	if err != nil {
		return 0, err
	}
	return len(oldest), nil
}

// liesOnlyOn reports whether an item has extents, and all of them on some chains.
func liesOnlyOn(item *fsm.TrashItem, chains []fragment.Epoch) bool {
	var used []fragment.Epoch
	for _, l := range item.Logs {
		for _, x := range l.Shared() {
			used = append(used, x.Epoch)
		}
		for _, x := range l.AllExtents() {
			used = append(used, x.Epoch)
		}
	}
	elsewhere := func(e fragment.Epoch) bool { return !slices.Contains(chains, e) }
	return len(used) > 0 && !slices.ContainsFunc(used, elsewhere)
}

func (s *Service) trashItems() (items []*fsm.TrashItem) {
	s.cfg.Meta.View(func(m *fsm.State) { items = slices.Collect(m.Trash()) })
	return items
}

// purgeTrash is given the attributes of a caller who has asked for it.
func (s *Service) purgeTrash(ctx context.Context, items []*fsm.TrashItem, why string, caller ...any) (uint64, error) {
	n, err := trash.Purge(ctx, s.cfg.Meta, s.cfg.Logger, items, why, caller...)
	if err != nil {
		return 0, fmt.Errorf("remove items from the trash: %w", err)
	}
	return uint64(n), nil
}

// Trash returns the number of items in the trash, and its window.
func (s *Service) Trash() (items uint64, window time.Duration) {
	s.cfg.Meta.View(func(m *fsm.State) {
		window = time.Duration(m.TrashWindow()) * time.Microsecond
		for range m.Trash() {
			items++
		}
	})
	return items, window
}

// forecastPurge removes the items from a private copy of the metadata that an operator's cycle would remove.
func (s *Service) forecastPurge(private *fsm.State, cycle logservice.Cycle) error {
	items := purgedBy(cycle, slices.Collect(private.Trash()))
	expired, _ := s.expiredTrash(private, fsm.Select(retention.Paused))
	items = append(items, expired...)
	if len(items) == 0 {
		return nil
	}
	var ids []fragment.LogID
	for _, item := range items {
		ids = append(ids, item.ID)
	}
	return apply(private, fsm.NewPurgeTrash(ids))
}
