package gc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/fsm/fsmpb"
	"github.com/wpd-io/wpd/wal/retention"
	"github.com/wpd-io/wpd/wal/trash"
)

// expireTrash removes the items that have outlived the window, and restarts the window after a gap in time.
func (s *Service) expireTrash(ctx context.Context, r *Report) error {
	var expired []*fsm.TrashItem
	var restart *fsmpb.Command
	s.cfg.Meta.View(func(m *fsm.State) {
		var gap trash.TimeGap
		expired, gap = s.expiredTrash(m, s.paused)
		expired = append(expired, s.expiredMisdated(m)...)
		if gap.Unrecorded {
			restart = m.NewRestartTrashWindow(gap.Time)
		}
	})
	if !s.clockAgrees() { // the leader does it
		return nil
	}
	// The purge comes first, because the restart would put off once more what an earlier one has put off.
	n, err := s.purgeTrash(ctx, s.finishRestores(ctx, expired), "its window has passed")
	r.PurgedItems += n
	if restart == nil {
		return err
	}
	if _, failed := s.cfg.Meta.Propose(ctx, restart); failed != nil {
		return cmp.Or(err, fmt.Errorf("restart the window of the trash: %w", failed))
	}
	s.cfg.Logger.Info("the clock has jumped, or the cluster has not run for long: the window of the trash begins anew, and what expires passes through the trash")
	return err
}

func (s *Service) clockAgrees() bool {
	if s.cfg.ClockSkew == nil {
		return true
	}
	_, ok := s.cfg.ClockSkew()
	return ok
}

// expiredTrash returns the items that a cycle removes by their age. While collection is paused, that would
// free nothing. While a recovery has paused retention, the operator has yet to decide about what it brought back.
// After a gap in time, only the items go whose window has been restarted before.
func (s *Service) expiredTrash(m *fsm.State, paused *fsm.Selection) (expired []*fsm.TrashItem, gap trash.TimeGap) {
	now := fragment.Micros(time.Now().UnixMicro())
	gap = s.cfg.Gaps.Look(m)
	if m.Collection().Paused {
		return nil, gap
	}
	for item := range m.Trash() {
		putOff := gap.Unrecorded && !m.TrashRecovered(item)
		if m.TrashWindow() == 0 || m.TrashExpiry(item) <= now && !putOff {
			expired = append(expired, item)
		}
	}
	if slices.ContainsFunc(expired, m.TrashRecovered) {
		for range paused.Logs(m) {
			return slices.DeleteFunc(expired, m.TrashRecovered), gap
		}
	}
	return expired, gap
}

// expiredMisdated returns the items that a wrong clock has dated in the future, and that this process has known
// for a whole window. They would keep their logs from freeing space until that date.
func (s *Service) expiredMisdated(m *fsm.State) (expired []*fsm.TrashItem) {
	now := time.Now()
	window := time.Duration(m.TrashWindow()) * time.Microsecond
	seen := make(map[fragment.LogID]time.Time)
	for item := range m.Trash() {
		if window == 0 || !retention.TimeAhead(item.Time, fragment.Micros(now.UnixMicro())) {
			continue
		}
		seen[item.ID] = cmp.Or(s.misdated[item.ID], now)
		if now.Sub(seen[item.ID]) >= window && !m.Collection().Paused {
			expired = append(expired, item)
		}
	}
	s.misdated = seen
	return expired
}
