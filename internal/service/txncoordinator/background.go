package txncoordinator

import (
	"context"
	"sync"
	"time"

	"github.com/wpd-io/wpd/internal/base/retry"
)

// tick is how late a timeout may be noticed.
const tick = 500 * time.Millisecond

// Start begins the work that needs no client, as soon as the cluster has a transactional id.
func (s *Service) Start() {
	ctx := s.shards.Context()
	every := func(d time.Duration, f func()) {
		s.shards.Go(func() {
			for retry.Sleep(ctx, d) == nil {
				f()
			}
		})
	}
	s.shards.Go(func() {
		for changed := s.cfg.Changed(); !s.inUse(); changed = s.cfg.Changed() {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			if retry.Sleep(ctx, tick) != nil {
				return
			}
		}
		every(tick, func() { s.startCoordinators(ctx) })
		every(tick, func() { s.eachCoordinator((*coordinator).startDueWork) })
		every(time.Minute, func() { s.eachCoordinator((*coordinator).expireIDs) })
		every(10*reservationLife, s.reservations.dropExpired)
		every(strayAge, func() { s.resolveStrays(ctx) })
	})
}

// CatchUp does one round of that work now, for a process that may end before the first is due.
func (s *Service) CatchUp(ctx context.Context) {
	if !s.inUse() {
		return
	}
	s.startCoordinators(ctx)
	s.eachCoordinator((*coordinator).startDueWork)
	s.eachCoordinator((*coordinator).expireIDs)
	s.resolveStrays(ctx)
}

// startCoordinators starts a coordinator for each shard that this node writes.
// At the leader, it also finds a node for each shard that has none.
func (s *Service) startCoordinators(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	var wg sync.WaitGroup
	for i := range s.shards.Choose(false) {
		wg.Go(func() {
			if _, err := s.coordinator(ctx, i); err != nil {
				s.cfg.Logger.Debug("this node does not coordinate a shard of transactions", "shard", i, "err", err)
			}
		})
	}
	wg.Wait()
}

// startDueWork repeats the deliveries that have failed, and starts doDueWork for each id that needs it.
func (c *coordinator) startDueWork() {
	for t := range c.active {
		switch {
		case t.working:
		case t.delivery != nil:
			c.deliver(t)
		case t.hasTimedOut(), t.isOrphaned(), t.hasIdleParticipants(), t.row.restored:
			t.users++ // so that the id is not forgotten before the goroutine runs
			t.working = c.service.shards.Go(func() { c.doDueWork(t) })
		case !t.isOpen() && len(t.row.participants) == 0:
			t.lastUsed = nil
			delete(c.active, t)
		}
	}
}

// doDueWork aborts a transaction that has timed out or is orphaned, or drops idle participants from the row.
// Taking the gate also replaces the producer of a restored row. It takes mu itself.
func (c *coordinator) doDueWork(t *transaction) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t.users--
	err := c.exclusively(c.ctx, t, func() error {
		switch {
		case t.hasTimedOut():
			return c.forceAbort(c.ctx, t, byTimeout)
		case t.hasIdleParticipants():
			next := *t.row
			next.participants = nil
			return c.store(t, next)
		}
		return c.abortIfOrphaned(c.ctx, t)
	})
	t.working = false
	if err != nil {
		c.service.cfg.Logger.Debug("the next coordinator looks after a transactional id", "id", t.row.id, "err", err)
	}
}

func (t *transaction) hasTimedOut() bool { return t.isOpen() && since(t.open.began) >= t.row.timeout }

// hasIdleParticipants reports whether the row can do without its participants, so that a new coordinator probes none.
func (t *transaction) hasIdleParticipants() bool {
	return t.isFinished() && len(t.row.participants) > 0 && since(t.row.updated) >= participantIdle
}

// isOrphaned reports whether an atomic append is open whose producer, an earlier coordinator, is gone.
func (t *transaction) isOrphaned() bool { return t.row.atomic && t.open.inherited && t.isOpen() }

// abortIfOrphaned needs the id's gate. The cause is the same as if the append had been repeated.
func (c *coordinator) abortIfOrphaned(ctx context.Context, t *transaction) error {
	if !t.isOrphaned() {
		return nil
	}
	return c.forceAbort(ctx, t, byProducer)
}
