package wal

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/retry"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// chain is one that this process writes.
type chain struct {
	epoch   fragment.Epoch
	log     fragment.LogID // the only one that is attached to it; 0: any
	writer  *segment.Writer
	journal *replication  // nil: it acknowledges from the bucket
	over    chan struct{} // closed, under Service.mu, once it takes nothing more
	settled chan struct{} // closed once its seal is committed and what waited is answered

	logs    atomic.Int64  // attached
	taken   atomic.Uint64 // bytes of batches, since it was opened
	retired bool          // nobody needs it any more; guarded by Service.mu
	idle    idleness

	cutsChanged chan struct{} // wakes tendCuts
	watched     *fsm.Chain    // what lookAtChains saw last; only it uses this
	converted   atomic.Pointer[convertedCuts]
}

// alive says whether a chain takes batches.
func (c *chain) alive() bool {
	select {
	case <-c.over:
		return false
	default:
		return true
	}
}

// slotKey names a kind of chain that a node writes. The zero key is the shared bucket chain,
// which a node always has. The others are opened when a log needs them.
type slotKey struct {
	log     fragment.LogID // the dedicated log; 0: any
	journal bool
}

func (c *chain) key() slotKey { return slotKey{c.log, c.journal != nil} }

// chainSlot holds the chain that logs are attached to, or lets callers wait until
// it is open. When a chain ends, a new slot replaces its slot.
type chainSlot struct {
	slotKey
	ready chan struct{} // closed once one of these is set, under Service.mu
	chain *chain
	err   error // why there is none; the slot is gone then
}

// retryPause is the first pause of every backoff in this package.
const retryPause = 50 * time.Millisecond

// backoff paces the retries of a step that must succeed in the end.
var backoff = retry.Backoff{Min: retryPause, Max: 2 * time.Second}

// pause waits before the n-th try of something; false: the service is closing.
func (s *Service) pause(n int) bool { return retry.Sleep(s.ctx, backoff.Delay(n)) == nil }

// chainFor waits for and returns the chain of a slot. Errors: *api.LimitError, errNoJournals.
func (s *Service) chainFor(ctx context.Context, id slotKey) (*chain, error) {
	for {
		b, err := s.slotOf(id)
		if err != nil {
			return nil, err
		}
		select {
		case <-b.ready:
		case <-s.failure:
			return nil, fmt.Errorf("%w: %w", api.ErrUnavailable, s.Err())
		case <-s.ctx.Done():
			return nil, api.ErrClosed
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: no chain to write to: %w", api.ErrUnavailable, ctx.Err())
		}
		if b.err != nil {
			return nil, b.err
		}
		if b.chain.alive() {
			return b.chain, nil
		}
	}
}

func (s *Service) slotOf(id slotKey) (*chainSlot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return nil, api.ErrClosed
	case s.failed != nil:
		return nil, fmt.Errorf("%w: %w", api.ErrUnavailable, s.failed)
	case s.slots[id] != nil:
		return s.slots[id], nil
	}
	own := 1
	for k := range s.slots {
		if k.log != 0 && k.log != id.log {
			own++
		}
	}
	if id.log != 0 && own > s.cfg.ChainsMax {
		return nil, &api.LimitError{What: "logs with a chain of their own at one node", Limit: uint64(s.cfg.ChainsMax), Value: uint64(own)}
	}
	return s.newSlotLocked(id), nil
}

// newSlotLocked makes a slot and gets a chain for it.
func (s *Service) newSlotLocked(id slotKey) *chainSlot {
	b := &chainSlot{slotKey: id, ready: make(chan struct{})}
	s.slots[id] = b
	s.wg.Go(func() { s.fill(b) })
	return b
}

// fill opens the chain of a slot: the one for all logs until there is one, any
// other as far as it goes at once.
func (s *Service) fill(b *chainSlot) {
	for n := 0; ; n++ {
		err := s.open(s.ctx, b)
		switch {
		case err == nil, s.isClosed(), s.Err() != nil:
			return
		case hopeless(err):
			s.Fail(err)
			return
		case b.journal:
			s.cfg.Logger.Warn("open a journal chain; its logs are acknowledged from the bucket for now", "err", err)
			err = s.journals.openFailed(err)
			fallthrough
		case b.log != 0:
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.slots[b.slotKey] == b {
				delete(s.slots, b.slotKey)
			}
			b.err = err
			close(b.ready)
			return
		}
		s.cfg.Logger.Warn("open the next chain", "err", err)
		if !s.pause(n) {
			return
		}
	}
}

// hopeless says that this boot of this node gets no chain any more, or that its
// metadata have been rolled back.
func hopeless(err error) bool {
	if errors.Is(err, fs.ErrExist) || typed[*fsm.StaleError](err) || typed[*fsm.RemovedError](err) {
		return true
	}
	missing, ok := errors.AsType[*fsm.NotFoundError](err)
	return ok && missing.What == "node"
}

// open gets a chain epoch and begins the chain.
func (s *Service) open(ctx context.Context, b *chainSlot) error {
	s.granting.Add(1) // until the chain is known here: see orphans
	defer s.granting.Add(-1)
	c := &chain{log: b.log, over: make(chan struct{}), settled: make(chan struct{}), cutsChanged: make(chan struct{}, 1)}
	err := s.grant(ctx, c, b.slotKey)
	if err != nil {
		return fmt.Errorf("get a chain epoch: %w", err)
	}
	epoch := c.epoch
	if c.writer, err = segment.Create(ctx, s.cfg.Store, s.identity(epoch), s.withJournal(c, s.segmentOptions(c))); err != nil {
		return fmt.Errorf("open chain %d: %w", uint64(epoch), err)
	}
	// Not before: whoever restores the metadata meanwhile either sees this
	// chain, or is seen here.
	if err := s.cfg.Meta.CheckIncarnation(ctx); err != nil {
		return errors.Join(fmt.Errorf("open chain %d: %w", uint64(epoch), err), c.writer.Close(ctx))
	}
	unfit := s.probeJournals(ctx, c)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed { // the next boot seals it
		return errors.Join(api.ErrClosed, c.writer.Close(ctx))
	}
	s.chains[epoch] = c
	if s.failed != nil {
		close(c.over)
		return s.failed
	}
	if unfit != nil {
		close(c.over)
		s.wg.Go(func() { s.sealAndSettle(c) })
		return unfit
	}
	if c.journal != nil {
		s.wg.Go(func() { s.tendJournals(c) })
	}
	b.chain = c
	close(b.ready)
	s.wg.Go(func() { s.keep(c) })
	s.wg.Go(func() { s.tendCuts(c) })
	return nil
}

func (s *Service) segmentOptions(c *chain) segment.Options {
	return segment.Options{
		FragmentBytes: s.cfg.FragmentBytes,
		FlushInterval: s.cfg.FlushInterval,
		Room:          s.room,
		Lease:         func() bool { return s.cfg.Meta.LeaseHeld(c.epoch) },
		CutBytes:      s.cfg.CutBytes,
		CutAge:        s.cfg.CutAge,
		CutFragments:  s.cfg.CutFragments,
		Durable:       s.durable,
		Commit:        func(ctx context.Context, cut segment.Cut) error { return s.commitCut(ctx, c.epoch, cut) },
		Merge:         func(ctx context.Context, cut segment.Cut) error { return s.commitMerge(ctx, c.epoch, cut) },
		Applied:       s.cfg.Meta.Applied,
		Over:          func(err error) { s.over(c, err) },
		Cache:         s.cache,
		Logger:        s.cfg.Logger,
		Metrics:       s.segments,
	}
}

func (s *Service) identity(e fragment.Epoch) segment.Chain {
	id := s.cfg.Identity
	return segment.Chain{
		Cluster: id.Cluster, Incarnation: id.Incarnation, Epoch: e,
		Node: id.Node, Boot: id.Boot, Nonce: id.Nonce, Window: uint64(s.cfg.Window),
	}
}
