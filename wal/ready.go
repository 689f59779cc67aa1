package wal

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/wal/api"
)

// stallPatience is how long appends may wait, beyond the flush interval, before the node counts as stalled rather than
// slow.
const stallPatience = 10 * time.Second

// Ready returns the reason why an append would not be acknowledged now, or nil. It uses only local state. A read-only
// service is ready unless it is closed, has failed, or follows a chain that lacks an object which no index describes.
func (s *Service) Ready() error {
	c, failed := s.chains.Shared(), s.Err()
	switch {
	case s.tasks.Closed():
		return api.ErrClosed
	case s.cfg.ReadOnly:
		return cmp.Or(failed, s.reads.LostObject())
	case failed != nil:
		return fmt.Errorf("%w: this node writes nothing any more: %w", api.ErrUnavailable, failed)
	case c != nil && !s.meta.LeaseHeld(c.Epoch):
		return fmt.Errorf("%w: this node's lease has lapsed, and no leader has renewed it", api.ErrUnavailable)
	}
	if err := s.admit(); err != nil {
		return err
	}
	// These come last, because a node that serves journal logs may overlook them.
	if c == nil {
		return fmt.Errorf("%w: %w; a new one is being opened", api.ErrUnavailable, health.ErrNoChain)
	}
	if d := s.metrics.stalled(); d > stallPatience+s.cfg.FlushInterval {
		return fmt.Errorf("%w: %w for %v, and none was acknowledged", api.ErrUnavailable, health.ErrAppendsStalled, d.Round(time.Second))
	}
	return nil
}

// admit returns an error if the node must refuse batches now.
func (s *Service) admit() error {
	if s.cfg.Admit == nil {
		return nil
	}
	return s.cfg.Admit()
}

// Flush returns once all batches accepted before the call are durable and answered, or with ctx's error. It does not wait
// for the flush interval.
func (s *Service) Flush(ctx context.Context) error {
	var g errgroup.Group // batches that wait for the next chain are not accepted yet
	for _, c := range s.chains.Live() {
		g.Go(func() error { return c.Writer.Flush(ctx) })
	}
	return g.Wait()
}
