package chains

import (
	"context"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/wal/api"
)

// lookEvery is how often a writer with an expired lease checks the bucket for a seal. That tells it of a takeover even
// if no other node can reach it.
const lookEvery = time.Second

// followLease reacts to changes of a chain's lease, until its writer stops. A chain that accepts no more batches
// still needs the lease to flush those that it has.
func (s *Set) followLease(c *Chain) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for told := true; c.Writer.Err() == nil; {
		changed := s.meta.LeaseChanged(c.Epoch)
		held := s.meta.LeaseHeld(c.Epoch)
		switch {
		case held:
			c.Writer.Wake()
		case told:
			s.cfg.Logger.Warn("the lease has lapsed: no fragment is started until it is renewed", "chain", c.Epoch)
		}
		told = held
		select {
		case <-changed:
			continue
		case <-c.settled:
			return
		case <-s.tasks.Context().Done(): // Open has failed after it began this chain
			return
		case <-tick.C:
		}
		if held {
			continue
		}
		if err := c.Writer.Look(s.tasks.Context()); err != nil && s.tasks.Context().Err() == nil {
			s.cfg.Logger.Warn("look for a seal", "chain", c.Epoch, "err", err)
		}
	}
}

// AwaitLease waits until the lease of a chain is held; false: the chain is over.
func (s *Set) AwaitLease(ctx context.Context, c *Chain) (bool, error) {
	for {
		changed := s.meta.LeaseChanged(c.Epoch)
		if s.meta.LeaseHeld(c.Epoch) {
			return true, nil
		}
		select {
		case <-changed:
		case <-c.over:
			return false, nil
		case <-ctx.Done():
			return false, fmt.Errorf("%w: this node's lease has lapsed: %w", api.ErrUnavailable, ctx.Err())
		}
	}
}
