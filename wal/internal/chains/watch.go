package chains

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// Watch does what the metadata ask for concerning chains, as soon as they
// do.
func (s *Set) Watch() { s.meta.Watch(nil, 0, 0, s.lookAtChains) }

// lookAtChains finds what this node has to seal, which of its chains are being
// sealed, and which seals that somebody waits for are committed.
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
	for e, done := range s.awaited {
		if !unsealed[e] {
			close(done)
			delete(s.awaited, e)
		}
	}
	// A chain that was granted, and that nobody here has heard of. Whoever
	// asks for one says so before, and makes it known before he says no more.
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
	done := s.awaited[e]
	if done == nil {
		done = make(chan struct{})
		s.awaited[e] = done
	}
	s.mu.Unlock()
	if c, ok := s.meta.Chain(e); !ok || c.State == fsm.ChainSealed {
		return nil // Watch forgets whom it has nothing to tell
	}
	select {
	case <-done:
		return nil
	case <-s.tasks.Context().Done():
		return api.ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("%w: chain %d is being sealed: %w", api.ErrUnavailable, uint64(e), ctx.Err())
	}
}

// sealSoon has a chain sealed that it falls to this node to seal, unless that
// is under way.
func (s *Set) sealSoon(e fragment.Epoch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.tasks.Closed() && s.failed == nil && s.claimLocked(e) { // another node is named soon for one that failed
		s.tasks.Go(func() { s.sealClaimed(e) })
	}
}

// claimLocked says that this node seals a chain; false: it does already.
func (s *Set) claimLocked(e fragment.Epoch) bool {
	if s.sealing[e] {
		return false
	}
	s.sealing[e] = true
	return true
}

// sealClaimed is sealUntil for who has claimed it.
func (s *Set) sealClaimed(e fragment.Epoch) {
	s.sealUntil(e)
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sealing, e)
}

// sealUntil tries to seal a chain until it is sealed, by whomever, or falls to
// another node.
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
