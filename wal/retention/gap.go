package retention

import (
	"context"
	"fmt"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/trash"
)

// trimsAtOnce lets the trims that pass through the trash share a write of the metadata.
const trimsAtOnce = 64

// Trash keeps what expires after a gap in time.
type Trash interface {
	Gaps() *trash.GapWatch
	// TrimExpired trims a log, and keeps it in the trash as it was. Its errors include those of fsm.NewTrim.
	TrimExpired(ctx context.Context, x fsm.Expiry) error
}

// splitAfterGap picks the trims that must pass through the trash: the first of each log with an age limit after a
// gap in time. That item also keeps what the later trims remove. A trim for which the trash has no room is in neither
// result, so it waits until there is room, or the gap is no longer recent.
func (s *Service) splitAfterGap(now fragment.Micros, expiries []fsm.Expiry) (final, undoable []fsm.Expiry) {
	s.meta.View(func(m *fsm.State) {
		gap := s.trash.Gaps().Look(m)
		if !gap.Recent {
			final = expiries
			return
		}
		room := trash.ExpiryRoom(m)
		for _, x := range expiries {
			l, ok := m.Log(x.Log)
			if !ok || l.ConfigVersion != x.Version {
				continue
			}
			trimmedSince := l.Expired >= gap.Time && !TimeAhead(l.Expired, now)
			switch {
			case l.Config.RetentionAge == 0, trimmedSince, keptInTrash(m, l.ID, gap, now):
				final = append(final, x)
			case len(undoable) < room:
				undoable = append(undoable, x)
			}
		}
	})
	return final, undoable
}

// keptInTrash reports whether an expiry has left an item of a log, and that item is not about to be purged.
func keptInTrash(m *fsm.State, id fragment.LogID, gap trash.TimeGap, now fragment.Micros) bool {
	for item, p := range m.TrashSharing(id) {
		stays := item.Time >= gap.Time || m.TrashExpiry(item) > now
		if item.Owner == trash.ExpiryOwner && item.Logs[p].ID == id && stays {
			return true
		}
	}
	return false
}

// trimThroughTrash returns the trims that it has made. It skips a log that was deleted or got a hold meanwhile.
func (s *Service) trimThroughTrash(ctx context.Context, expiries []fsm.Expiry) (done []fsm.Expiry, _ error) {
	var mu sync.Mutex
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(trimsAtOnce)
	for _, x := range expiries {
		g.Go(func() error {
			switch err := s.trash.TrimExpired(ctx, x); {
			case errs.Has[*fsm.NotFoundError](err), errs.Has[*api.HeldError](err):
				return nil
			case err != nil:
				return fmt.Errorf("retention: trim log %d: %w", x.Log, err)
			}
			mu.Lock()
			defer mu.Unlock()
			done = append(done, x)
			return nil
		})
	}
	err := g.Wait()
	return done, err
}
