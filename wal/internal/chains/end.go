package chains

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// Over is told that a chain of ours ended under us: somebody seals it, or
// something foreign stands in its place. A sealed chain is followed by a new
// one; anything else stops this node's writing.
func (s *Set) Over(c *Chain, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks.Closed() || !c.Alive() {
		return
	}
	if !errors.Is(err, segment.ErrSealed) {
		s.failLocked(err)
		return
	}
	s.cfg.Logger.Warn("chain is being sealed by another node", "chain", c.Epoch)
	s.leaveLocked(c)
	s.tasks.Go(func() { s.sealAndSettle(c) })
}

// Retire ends a chain that nobody needs any more.
func (s *Set) Retire(c *Chain) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks.Closed() || !c.Alive() {
		return
	}
	s.leaveLocked(c)
	c.retired = true
	s.tasks.Go(func() {
		if err := c.Writer.Flush(s.tasks.Context()); err == nil {
			err = c.Writer.CutNow(s.tasks.Context())
			if err != nil {
				s.cfg.Logger.Warn("cut a chain at its end; its seal takes longer", "chain", c.Epoch, "err", err)
			}
		}
		s.sealAndSettle(c)
	})
}

// leaveLocked takes a chain out of its slot. The next one for all logs is
// opened at once, one for a single log when it is needed.
func (s *Set) leaveLocked(c *Chain) {
	close(c.over)
	if b := s.slots[c.Slot()]; b != nil && b.chain == c {
		delete(s.slots, c.Slot())
		if c.Slot() == (Slot{}) {
			s.newSlotLocked(Slot{})
		}
	}
}

// sealAndSettle ends a chain of this node that takes no more batches. It seals the
// chain, unless the metadata show that sealing has begun already. Once the seal is
// committed, it answers the waiting appends: those before the seal are
// acknowledged, and the others are told that the log has moved.
func (s *Set) sealAndSettle(c *Chain) {
	c.Writer.Stop()
	m, ok := s.meta.Chain(c.Epoch)
	// The writer of a journal chain needs no journals to seal it, and another sealer may lack them.
	if ok && (m.State == fsm.ChainOpen || c.journal != nil) {
		s.mu.Lock()
		claimed := s.claimLocked(c.Epoch)
		s.mu.Unlock()
		if claimed {
			s.sealClaimed(c.Epoch) // here, for a service that is closing waits for this
		}
	}
	s.settleAfterSeal(c)
}

// settleAfterSeal is the rest of sealAndSettle, once somebody seals the chain.
func (s *Set) settleAfterSeal(c *Chain) {
	if err := s.AwaitSeal(s.tasks.Context(), c.Epoch); err != nil {
		return // closing
	}
	if m, ok := s.meta.Chain(c.Epoch); ok {
		c.Writer.SealedAt(m.Seal.At)
	}
	_ = c.Writer.Close(s.tasks.Context()) // it is over already: only its goroutines are waited for
	s.mu.Lock()
	delete(s.chains, c.Epoch) // from now on, it is read by its indexes
	s.mu.Unlock()
	s.cfg.Sealed(c)
	close(c.settled)
}

// sealOwn seals a chain whose writer has stopped.
func (s *Set) sealOwn(ctx context.Context, c *Chain) error {
	m, ok := s.meta.Chain(c.Epoch)
	if !ok || m.State == fsm.ChainSealed {
		return nil
	}
	return s.seal(ctx, m)
}

// AwaitEnd waits until what waited for a chain of ours is answered.
func (s *Set) AwaitEnd(ctx context.Context, c *Chain) error {
	if c == nil {
		return nil // meanwhile
	}
	select {
	case <-c.settled:
		return nil
	case <-s.tasks.Context().Done():
		return api.ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("%w: chain %d is being sealed: %w", api.ErrUnavailable, uint64(c.Epoch), ctx.Err())
	}
}

// unusedMax is for how long a chain may be there for a log that does not come:
// far longer than it takes to attach one.
const unusedMax = time.Minute

// RetireUnused ends the chains that were opened for a log that did not come: it went
// elsewhere, or was deleted.
func (s *Set) RetireUnused() {
	s.mu.RLock()
	var idle []*Chain
	for _, c := range s.chains {
		switch {
		case c.Slot() == Slot{} || !c.Alive():
		case c.Logs.Load() > 0 && c.Log == 0:
			c.idle = idleness{}
		case c.Logs.Load() == 0 && c.idle.since(nobody) >= unusedMax:
			idle = append(idle, c)
		}
	}
	s.mu.RUnlock()
	for _, c := range idle {
		s.Retire(c)
	}
}

// nobody is the number of no fragment.
const nobody = 1<<64 - 1

// idleness is for how long something stays as it is. For one goroutine.
type idleness struct {
	last uint64
	from time.Time
}

// IdleFor is for how long the calls have named the same fragment. For the goroutine that calls RetireUnused.
func (c *Chain) IdleFor(latest uint64) time.Duration { return c.idle.since(latest) }

func (i *idleness) since(now uint64) time.Duration {
	if i.from.IsZero() || i.last != now {
		i.last, i.from = now, time.Now()
	}
	return time.Since(i.from)
}
