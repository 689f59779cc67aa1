package router

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/maintenance/recovery/positions"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
)

// Incarnation returns the id that positions.History gives the cluster's, or 0 before Start.
// A conversion keeps it. No node outlives its incarnation.
func (s *Router) Incarnation() uint64 {
	if s.Local() == nil {
		return 0
	}
	return s.incarnation
}

// History returns the cluster's incarnations, or nil before Start.
func (s *Router) History() positions.History {
	if s.Local() == nil {
		return nil
	}
	return s.history
}

// checkPosition refuses a position that a client got in another incarnation, unless the log
// still has the same entries before it. Otherwise the client would skip the new entries that have
// taken the lost LSNs. See api.Level.Incarnation.
func (s *Router) checkPosition(ctx context.Context, log fragment.LogID, next fragment.LSN, incarnation uint64) error {
	if incarnation == 0 || incarnation == s.incarnation || next <= 1 {
		return nil
	}
	number, err := s.history.Number(incarnation)
	if err != nil {
		return err
	}
	return positions.After(s.positionsCluster(), number).Check(ctx, log, next)
}

func (s *Router) positionsCluster() positions.Cluster {
	confirm := func(ctx context.Context) error {
		if err := s.meta.Confirm(ctx); err != nil {
			return fmt.Errorf("%w: ask the leader: %w", api.ErrUnavailable, err)
		}
		return nil
	}
	return positions.Cluster{View: s.meta.View, Confirm: confirm, Tail: s.Tail}
}

// CheckPosition implements httpapi.Logs.
func (s *Streams) CheckPosition(ctx context.Context, log fragment.LogID, next fragment.LSN, incarnation uint64) error {
	_, err := logcall.Resolve(ctx, s.router, logcall.Target{ID: log, Incarnation: incarnation, Next: next})
	return err
}
