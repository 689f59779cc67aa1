package chains

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// Watch reacts at once to every change of the metadata that concerns chains.
func (s *Set) Watch() { s.meta.Watch(s.filled, 0, 0, s.lookAtChains) }

// lookForOrphans makes Watch look again. It finds no orphan while a chain is being opened, and the metadata may not
// change afterwards.
func (s *Set) lookForOrphans() {
	select {
	case s.filled <- time.Now():
	default:
	}
}

// lookAtChains finds the chains that this node must seal, its own chains that are being sealed, and the awaited seals
// that are now committed.
func (s *Set) lookAtChains() {
	me := s.meta.Self.Node
	s.mu.RLock()
	mine := slices.Collect(maps.Values(s.chains))
	s.mu.RUnlock()
	var orphans, toSeal []fragment.Epoch
	var ending []*Chain
	unsealed := make(map[fragment.Epoch]bool)
	s.meta.View(func(m *fsm.State) {
		for c := range m.Unsealed() {
			unsealed[c.Epoch] = true
			switch {
			case c.State == fsm.ChainSealing && c.Sealer == me:
				toSeal = append(toSeal, c.Epoch)
			case c.State == fsm.ChainOpen && c.Node == me:
				orphans = append(orphans, c.Epoch)
			}
		}
		for _, c := range mine {
			switch x, ok := m.Chain(c.Epoch); {
			case !ok:
			case x.State != fsm.ChainOpen:
				ending = append(ending, c)
			case x != c.watched || m.Collection().CutsRequested > x.CutsDone:
				c.watched = x
				c.wakeCuts()
			}
		}
	})
	if s.cfg.Journals != nil {
		s.cfg.Journals.Forget(func(e fragment.Epoch) bool { return !unsealed[e] })
	}
	s.mu.Lock()
	for e, w := range s.awaited {
		if !unsealed[e] {
			close(w.done)
			delete(s.awaited, e)
		}
	}
	// An orphan is a chain that was granted to this node but that this process does not know. open increments granting
	// before it asks for a chain, and registers the chain before it decrements, so none is an orphan while granting is
	// not 0.
	quiet := s.granting.Load() == 0
	for _, e := range orphans {
		if quiet && s.chains[e] == nil {
			toSeal = append(toSeal, e)
		}
	}
	s.mu.Unlock()
	for _, c := range ending {
		s.Over(c, segment.ErrSealed)
		c.Writer.Stop()
	}
	for _, e := range toSeal {
		s.sealSoon(e)
	}
}

// AwaitSeal returns once View shows that a chain is sealed.
func (s *Set) AwaitSeal(ctx context.Context, e fragment.Epoch) error {
	s.mu.Lock()
	w := s.awaited[e]
	first := w == nil
	if first {
		w = &awaitedSeal{done: make(chan struct{})}
		s.awaited[e] = w
	}
	s.mu.Unlock()
	if c, ok := s.meta.Chain(e); !ok || c.State == fsm.ChainSealed {
		return nil // Watch removes the unused entry of s.awaited
	}
	if first {
		s.tasks.Go(func() { s.explainWait(e, w) })
	}
	select {
	case <-w.done:
		return nil
	case <-s.abandoned:
		return s.abandonedError()
	case <-s.tasks.Context().Done():
		return api.ErrClosed
	case <-ctx.Done():
		obstacle := w.obstacle()
		if c, ok := s.meta.Chain(e); ok && c.Kind == fsm.KindJournal && obstacle == "" {
			obstacle = " from its journals (wpd status says what it waits for, and what to do if they are lost)"
		}
		return fmt.Errorf("%w: chain %d is being sealed%s: %w", api.ErrUnavailable, uint64(e), obstacle, ctx.Err())
	}
}

// sealSoon starts sealing a chain that is assigned to this node, unless that is already in progress.
func (s *Set) sealSoon(e fragment.Epoch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.tasks.Closed() && s.failed == nil && s.claimLocked(e) { // if this node has failed, the leader soon picks another
		s.tasks.Go(func() { s.sealClaimed(e) })
	}
}

// claimLocked records that this node is sealing a chain. It returns false if it already is.
func (s *Set) claimLocked(e fragment.Epoch) bool {
	if s.sealing[e] {
		return false
	}
	s.sealing[e] = true
	return true
}

// sealClaimed runs sealUntil for a claimed chain, and then releases the claim.
func (s *Set) sealClaimed(e fragment.Epoch) {
	s.sealUntil(e)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sealing, e)
}

// sealUntil tries to seal a chain until any node has sealed it, or it is assigned to another node.
func (s *Set) sealUntil(e fragment.Epoch) {
	me := s.meta.Self.Node
	for n := 0; ; n++ {
		c, ok := s.meta.Chain(e)
		if !ok || c.State == fsm.ChainSealed || c.Node != me && c.Sealer != me {
			return
		}
		err := s.seal(s.tasks.Context(), c)
		if err == nil || s.tasks.Context().Err() != nil {
			return
		}
		if fatal, ok := errors.AsType[interface {
			error
			Fatal() bool
		}](err); ok && fatal.Fatal() {
			s.Fail(err)
			return
		}
		s.cfg.Logger.Warn("seal chain", "chain", e, "try", n+1, "err", err)
		if !s.tasks.Pause(n) {
			return
		}
	}
}
