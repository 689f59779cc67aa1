package gc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/maintenance/compaction"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logservice"
)

const (
	// cutsPatience is how long a whole cycle waits for the writers. It covers a take-over.
	cutsPatience = time.Minute
	// compactAttempts is how often a whole cycle starts on a chain that others compact too.
	compactAttempts = 8
	// retiredAtOnce keeps a command far below fsm.CommandBytesMax.
	retiredAtOnce = 4096
	// The background begins a merge of mergeBytesAtStart, plus mergeBytesPerSecond for each second of the process's life.
	mergeBytesAtStart   = 8 << 20
	mergeBytesPerSecond = 1 << 20
)

var errShort = errors.New("some objects are not compacted, because their copies would fill the bucket's disk; delete or trim logs, or free space on the disk")

// background is this node's share of a cycle. A step that fails does not hold up the others.
func (s *Service) background(ctx context.Context, r *Report) error {
	leads, me := s.cfg.Meta.Leads(), s.cfg.Meta.Identity()
	s.cfg.Meta.View(s.uncut.Prune)
	errs := []error{s.expire(ctx, r, false)}
	if leads {
		errs = append(errs, s.expireTrash(ctx, r), s.forgetDeletions(ctx), s.retire(ctx, r))
	}
	s.allowInBackground()
	errs = append(errs, s.compact(ctx, r, s.purgeDue(), func(c *fsm.Chain) bool {
		return c.State == fsm.ChainOpen && c.Node == me || c.State == fsm.ChainSealed && leads
	}))
	if leads {
		errs = append(errs, s.collectPending(ctx, r))
	}
	return errors.Join(errs...)
}

// allowInBackground sets the limits of a compaction that no operator waits for. Its copies must not stop appends.
// A merge that is cut off begins anew, so the process must have lived long enough to be likely to finish it.
func (s *Service) allowInBackground() {
	s.compactor.Allow(s.headroom() / 2)
	uptime := uint64(time.Since(s.started) / time.Second)
	s.compactor.LimitMerges(mergeBytesAtStart + uptime*mergeBytesPerSecond)
}

// collectPending collects if the metadata have changed since the last collection.
func (s *Service) collectPending(ctx context.Context, r *Report) error {
	switch c := s.collection(); {
	case !c.Pending() || ctx.Err() != nil:
	case !c.Paused:
		err := s.besideRecent(func() error { return s.collect(ctx, r, false) })
		if !errors.Is(err, api.ErrGCPaused) {
			return err
		}
	case c.Changed > s.recorded.Index: // the bucket still learns of trims and deletions
		return s.checkpoint(ctx)
	}
	return nil
}

// cleanAndFree is the cycle that an operator asks for. Other cycles can run while it cleans.
func (s *Service) cleanAndFree(ctx context.Context, r *Report, cycle logservice.Cycle) error {
	var noRoom error
	if s.needsRoom() {
		noRoom = s.makeRoomInTurn(ctx, r, cycle)
	}
	errs := []error{s.inTurn(ctx, r, s.expireAll)}
	if noRoom == nil && s.cleanerStaysBusy(ctx) { // what can be freed now does not wait for it
		errs = append(errs, s.inTurn(ctx, r, s.withRoom(cycle, s.whole)))
	}
	errs = append(errs, s.clean(ctx, r, cycle, true))
	if noRoom != nil && s.Full() != nil {
		errs = append(errs, noRoom)
	} else {
		errs = append(errs, s.inTurn(ctx, r, s.withRoom(cycle, s.whole)))
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return errors.Join(errs...)
}

// whole compacts and collects all chains. It writes two checkpoints, so that the first is the
// collection point and shows all that the cycle has released. On a short disk it takes several
// rounds, and deletes the originals of each before the next.
func (s *Service) whole(ctx context.Context, r *Report) error {
	errs := []error{s.CutOpenChains(ctx), s.retire(ctx, r)}
	for first := true; ; first = false {
		packs := r.Compaction.Packs
		s.compactor.Allow(s.headroom() / 2)
		compacted := s.compact(ctx, r, true, func(*fsm.Chain) bool { return true })
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		err := s.checkpoint(ctx)
		if err == nil {
			err = s.collect(ctx, r, true)
		}
		switch {
		case err != nil || !s.compactor.HeldBack():
			return errors.Join(append(errs, compacted, err)...)
		case compacted != nil, !first && r.Compaction.Packs == packs:
			return errors.Join(append(errs, compacted, errShort)...)
		}
	}
}

// expireAll applies retention to all logs, the window to the trash, and their age to the records of deleted logs.
func (s *Service) expireAll(ctx context.Context, r *Report) error {
	return errors.Join(s.expire(ctx, r, true), s.expireTrash(ctx, r), s.forgetDeletions(ctx))
}

// expire applies retention. It goes on while collection is paused.
func (s *Service) expire(ctx context.Context, r *Report, all bool) error {
	if s.cfg.Retention == nil {
		return nil
	}
	return unlessStalled(ctx, s.cfg.Space, func(ctx context.Context) error {
		trims, err := s.cfg.Retention(ctx, all)
		r.Trimmed += uint64(len(trims))
		return err
	})
}

// CutOpenChains has every writer cut what is durable, so that it can be compacted.
func (s *Service) CutOpenChains(ctx context.Context) error { return s.cutOpenChains(ctx, cutsPatience) }

func (s *Service) cutOpenChains(ctx context.Context, patience time.Duration) error {
	if _, err := s.cfg.Meta.Propose(ctx, fsm.NewRequestCuts()); err != nil {
		return fmt.Errorf("ask the writers to cut their chains: %w", err)
	}
	request := s.collection().CutsRequested
	timeout := time.NewTimer(patience)
	defer timeout.Stop()
	for {
		changed := s.cfg.Meta.Changed()
		var late *fsm.Chain
		s.cfg.Meta.View(func(m *fsm.State) {
			for c := range m.Unsealed() {
				if c.CutsDone < request {
					late = c
				}
			}
		})
		if late == nil {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-timeout.C:
			return fmt.Errorf("chain %d of node %s was neither cut nor sealed within %s: its newest fragments are kept for now", uint64(late.Epoch), late.Node, patience)
		}
	}
}

func (s *Service) retire(ctx context.Context, r *Report) error {
	var epochs []fragment.Epoch
	s.cfg.Meta.View(func(m *fsm.State) {
		if !m.Collection().Paused {
			epochs = m.Retirable()
		}
	})
	for some := range slices.Chunk(epochs, retiredAtOnce) {
		if _, err := s.cfg.Meta.Propose(ctx, fsm.NewRetireChains(some)); err != nil {
			return fmt.Errorf("retire chains: %w", err)
		}
		r.Retired += uint64(len(some))
	}
	return nil
}

// compact compacts the chosen chains. Where another node comes first, the background leaves
// the chain to it, and an eager cycle looks again.
func (s *Service) compact(ctx context.Context, r *Report, eager bool, chosen func(*fsm.Chain) bool) error {
	return s.compactChains(ctx, r, eager, s.chains(chosen))
}

func (s *Service) chains(chosen func(*fsm.Chain) bool) (epochs []fragment.Epoch) {
	s.cfg.Meta.View(func(m *fsm.State) {
		for c := range m.Chains() {
			if chosen(c) {
				epochs = append(epochs, c.Epoch)
			}
		}
	})
	return epochs
}

func (s *Service) compactChains(ctx context.Context, r *Report, eager bool, epochs []fragment.Epoch) error {
	stats := make([]compaction.Stats, len(epochs))
	errs := make([]error, len(epochs))
	var g errgroup.Group
	g.SetLimit(s.compactor.AtOnce())
	for i, e := range epochs {
		g.Go(func() error {
			stats[i], errs[i] = s.compactChain(ctx, e, eager)
			return nil
		})
	}
	_ = g.Wait() // one chain's failure does not stop the others
	for _, x := range stats {
		r.Compaction.Add(x)
	}
	return errors.Join(errs...)
}

func (s *Service) compactChain(ctx context.Context, e fragment.Epoch, eager bool) (total compaction.Stats, _ error) {
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}
	for attempt := 1; ctx.Err() == nil; attempt++ {
		stats, err := s.compactor.Chain(ctx, e, eager)
		total.Add(stats)
		s.metrics.compacted(stats)
		_, overtaken := errors.AsType[*fsm.CompactionError](err)
		switch {
		case overtaken && !eager:
			return total, nil
		case !overtaken, attempt == compactAttempts, retry.Sleep(ctx, backoff.Jittered(attempt)) != nil:
			return total, err
		}
	}
	return total, nil
}
