package chains

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// Over handles the unexpected end of a chain of this node: another node is sealing it, or a foreign object occupies one
// of its keys. A sealed chain is replaced by a new one. Any other cause stops this node's writing.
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

// Retire ends a chain that is no longer needed.
func (s *Set) Retire(c *Chain) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks.Closed() || !c.Alive() {
		return
	}
	s.leaveLocked(c)
	c.retired = true
	s.tasks.Go(func() { s.sealAndSettleBy(c, s.flushAndSeal) })
}

// flushAndSeal is stopAndSeal for a chain whose accepted batches can still become durable.
func (s *Set) flushAndSeal(c *Chain) {
	if err := c.Writer.Flush(s.tasks.Context()); err == nil {
		err = c.Writer.CutNow(s.tasks.Context())
		if err != nil {
			s.cfg.Logger.Warn("cut a chain at its end; its seal takes longer", "chain", c.Epoch, "err", err)
		}
	}
	s.stopAndSeal(c)
}

// leaveLocked takes a chain out of its slot. The shared chain is replaced at once, and any other when a log needs it.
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
func (s *Set) sealAndSettle(c *Chain) { s.sealAndSettleBy(c, s.stopAndSeal) }

// sealAndSettleBy runs seal, and settles the chain as soon as any node has sealed it. That does not wait for seal, which
// hangs if this node cannot reach the bucket.
func (s *Set) sealAndSettleBy(c *Chain, seal func(*Chain)) {
	var settling sync.WaitGroup
	defer settling.Wait() // a closing service starts no task, and waits for this one
	settling.Go(func() { s.settleAfterSeal(c) })
	seal(c)
}

// stopAndSeal stops the writer of a chain, and seals the chain unless that is left to another node.
func (s *Set) stopAndSeal(c *Chain) {
	c.Writer.Stop()
	m, ok := s.meta.Chain(c.Epoch)
	// The writer of a journal chain needs no journals to seal it, and another sealer may lack them.
	if ok && (m.State == fsm.ChainOpen || c.journal != nil) {
		s.mu.Lock()
		claimed := s.claimLocked(c.Epoch)
		s.mu.Unlock()
		if claimed {
			s.sealClaimed(c.Epoch)
		}
	}
}

// settleAfterSeal waits until any node has sealed the chain, and then answers its waiting appends.
func (s *Set) settleAfterSeal(c *Chain) {
	if err := s.AwaitSeal(s.tasks.Context(), c.Epoch); err != nil {
		return // closing
	}
	if m, ok := s.meta.Chain(c.Epoch); ok {
		c.Writer.SealedAt(m.Seal.At)
	}
	_ = c.Writer.Close(s.tasks.Context()) // the chain has ended; this only waits for its goroutines
	s.mu.Lock()
	delete(s.chains, c.Epoch) // from now on it is read through its indexes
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

// AwaitEnd waits until all waiters of a chain of this node are answered.
func (s *Set) AwaitEnd(ctx context.Context, c *Chain) error {
	if c == nil {
		return nil // the log has left its chain in the meantime
	}
	select {
	case <-c.settled:
		return nil
	case <-s.abandoned:
		return s.abandonedError()
	case <-s.tasks.Context().Done():
		return api.ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("%w: chain %d is being sealed: %w", api.ErrUnavailable, uint64(c.Epoch), ctx.Err())
	}
}

// unusedMax is how long a chain may stay open without a log. It is far longer than an attach takes.
const unusedMax = time.Minute

// RetireUnused ends the chains that have no log, for example because their log moved or was deleted before it was
// attached.
func (s *Set) RetireUnused() {
	s.mu.RLock()
	var idle []*Chain
	for _, c := range s.chains {
		switch {
		case c.Slot() == Slot{} || !c.Alive():
		case c.Attached() > 0 && c.Log == 0:
			c.idle = idleness{}
		case c.Attached() == 0 && c.idle.since(noFragment) >= unusedMax:
			idle = append(idle, c)
		}
	}
	s.mu.RUnlock()
	for _, c := range idle {
		s.Retire(c)
	}
}

// noFragment is a number that no fragment has.
const noFragment = 1<<64 - 1

// idleness measures how long a value has stayed the same. Only one goroutine may use it.
type idleness struct {
	last uint64
	from time.Time
}

// IdleFor returns how long the calls have passed the same latest fragment. Only the goroutine that calls RetireUnused
// may call it.
func (c *Chain) IdleFor(latest uint64) time.Duration { return c.idle.since(latest) }

func (i *idleness) since(now uint64) time.Duration {
	if i.from.IsZero() || i.last != now {
		i.last, i.from = now, time.Now()
	}
	return time.Since(i.from)
}
