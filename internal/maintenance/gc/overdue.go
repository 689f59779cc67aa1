package gc

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/wal/trash"
)

// A process may end before its first cycle, and so may all that follow it. So the time of the last collection, which the
// metadata keep, tells a start whether it owes a cycle.

const (
	// starvedIntervals is after how many intervals without a collection CatchUp collects before it compacts.
	starvedIntervals = 3
	// uncollectedChainsMax makes the first collection due in a bucket whose logs are all too young to date it.
	uncollectedChainsMax = 64
)

// Overdue reports whether an Interval has passed without a collection. It makes no request.
func (s *Service) Overdue() bool {
	var neverCollected bool
	s.cfg.Meta.View(func(m *fsm.State) {
		neverCollected = m.Collection().Time == 0 && m.HighestEpoch() >= uncollectedChainsMax
	})
	return neverCollected || s.sinceCollection() >= s.cfg.Interval
}

// sinceCollection returns the time since the last collection or, before the first, the age of the oldest log.
// A collection that a wrong clock has dated in the future counts as equally old.
func (s *Service) sinceCollection() time.Duration {
	var last time.Time
	s.cfg.Meta.View(func(m *fsm.State) { last = trash.LastCollection(m, time.Now()) })
	return time.Since(last).Abs()
}

// CatchUp does a cycle and a cleaning now, for the only node of a cluster. The process may end at any moment, so the
// steps have an order in which each gets done over several starts.
func (s *Service) CatchUp(ctx context.Context) {
	released := s.inTurn(ctx, &Report{}, s.release)
	var cleaned error
	var cleaner sync.WaitGroup
	cleaner.Go(func() { cleaned = s.clean(ctx, &Report{}, backgroundCycle, false) })
	err := errors.Join(released, s.inTurn(ctx, &Report{}, s.withRoom(backgroundCycle, s.freeOverdue)))
	s.record(ctx, err)
	cleaner.Wait()
	if err = errors.Join(err, cleaned); err != nil && ctx.Err() == nil {
		s.cfg.Logger.Warn("garbage collection", "err", err)
	}
}

func (s *Service) release(ctx context.Context, r *Report) error {
	return errors.Join(s.expire(ctx, r, false), s.expireTrash(ctx, r), s.retire(ctx, r))
}

// freeOverdue compacts the sealed chains, and collects. Collecting ends the state of being overdue, so it comes after the
// chains with new cuts, unless those may be what keeps the starts from reaching it.
//
// A new process must read the indexes of all other chains to learn whether they need work. That leaves no progress behind,
// so it comes last, and begins at a random chain.
func (s *Service) freeOverdue(ctx context.Context, r *Report) error {
	s.allowInBackground()
	var errs []error
	if s.sinceCollection() < starvedIntervals*s.cfg.Interval {
		errs = append(errs, s.compact(ctx, r, false, hasNewCuts), s.collectPending(ctx, r))
	} else {
		errs = append(errs, s.collectPending(ctx, r), s.compact(ctx, r, false, hasNewCuts))
	}
	epochs := s.chains(func(c *fsm.Chain) bool { return c.State == fsm.ChainSealed && !c.Retired })
	first := rand.IntN(max(len(epochs), 1))
	errs = append(errs, s.compactChains(ctx, r, s.purgeDue(), slices.Concat(epochs[first:], epochs[:first])))
	return errors.Join(errs...)
}

// hasNewCuts reports whether a chain is sealed, and a part of it was never compacted.
func hasNewCuts(c *fsm.Chain) bool {
	return c.State == fsm.ChainSealed && slices.ContainsFunc(c.Compactable(), func(cut fragment.Cut) bool { return !cut.Compacted() })
}
