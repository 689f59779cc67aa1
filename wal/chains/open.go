package chains

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/segment"
	"github.com/wpd-io/wpd/wal/api"
)

// Slot names a kind of chain that a node writes. The zero key is the shared bucket chain,
// which a node always has. The others are opened when a log needs them.
type Slot struct {
	Log     fragment.LogID // the dedicated log; 0: any
	journal bool
}

// Slot is the kind of the chain.
func (c *Chain) Slot() Slot { return Slot{c.Log, c.journal != nil} }

// chainSlot holds the chain that logs are attached to, or lets callers wait until
// it is open. When a chain ends, a new slot replaces its slot.
type chainSlot struct {
	Slot
	ready chan struct{} // closed, under Set.mu, once chain or err is set
	chain *Chain
	err   error // why no chain could be opened; the slot is then removed
}

// For waits for and returns the chain of a slot. Errors: *api.LimitError, ErrNoJournals.
func (s *Set) For(ctx context.Context, id Slot) (*Chain, error) {
	for {
		b, err := s.slotOf(id)
		if err != nil {
			return nil, err
		}
		select {
		case <-b.ready:
		case <-s.failure:
			return nil, fmt.Errorf("%w: %w", api.ErrUnavailable, s.Err())
		case <-s.tasks.Context().Done():
			return nil, api.ErrClosed
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: no chain to write to: %w", api.ErrUnavailable, ctx.Err())
		}
		if b.err != nil {
			return nil, b.err
		}
		if b.chain.Alive() {
			return b.chain, nil
		}
	}
}

func (s *Set) slotOf(id Slot) (*chainSlot, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.tasks.Closed():
		return nil, api.ErrClosed
	case s.failed != nil:
		return nil, fmt.Errorf("%w: %w", api.ErrUnavailable, s.failed)
	case s.slots[id] != nil:
		return s.slots[id], nil
	}
	own := 1
	for k := range s.slots {
		if k.Log != 0 && k.Log != id.Log {
			own++
		}
	}
	if id.Log != 0 && own > s.cfg.ChainsMax {
		return nil, &api.LimitError{What: "logs with a chain of their own at one node", Limit: uint64(s.cfg.ChainsMax), Value: uint64(own)}
	}
	return s.newSlotLocked(id), nil
}

// newSlotLocked makes a slot and gets a chain for it.
func (s *Set) newSlotLocked(id Slot) *chainSlot {
	b := &chainSlot{Slot: id, ready: make(chan struct{})}
	s.slots[id] = b
	s.tasks.Go(func() { s.fill(b) })
	return b
}

// fill opens the chain of a slot. It retries the shared chain until it succeeds. Any other chain gets one attempt.
func (s *Set) fill(b *chainSlot) {
	defer s.lookForOrphans()
	for n := 0; ; n++ {
		err := s.open(s.tasks.Context(), b)
		switch {
		case err == nil, s.tasks.Closed(), s.Err() != nil:
			return
		case isPermanent(err):
			s.Fail(err)
			return
		case b.journal:
			s.cfg.Logger.Warn("open a journal chain; its logs are acknowledged from the bucket for now", "err", err)
			err = s.journals.openFailed(err)
			fallthrough
		case b.Log != 0:
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.slots[b.Slot] == b {
				delete(s.slots, b.Slot)
			}
			b.err = err
			close(b.ready)
			return
		}
		s.cfg.Logger.Warn("open the next chain", "err", err)
		if !s.tasks.Pause(n) {
			return
		}
	}
}

// isPermanent reports whether err means that this boot of the node will get no further chain, or that its metadata was
// rolled back.
func isPermanent(err error) bool {
	if errors.Is(err, fs.ErrExist) || errs.Has[*fsm.StaleError](err) || errs.Has[*fsm.RemovedError](err) {
		return true
	}
	missing, ok := errors.AsType[*fsm.NotFoundError](err)
	return ok && missing.What == "node"
}

// open gets a chain epoch and begins the chain.
func (s *Set) open(ctx context.Context, b *chainSlot) error {
	s.granting.Add(1) // until the chain is in s.chains; see the orphans in lookAtChains
	defer s.granting.Add(-1)
	c := &Chain{Log: b.Log, over: make(chan struct{}), settled: make(chan struct{}), cutsChanged: make(chan struct{}, 1)}
	err := s.grant(ctx, c, b.Slot)
	if err != nil {
		return fmt.Errorf("get a chain epoch: %w", err)
	}
	epoch := c.Epoch
	if c.Writer, err = segment.Create(ctx, s.meta.Store, s.identity(epoch), s.withJournal(c, s.segmentOptions(c))); err != nil {
		return fmt.Errorf("open chain %d: %w", uint64(epoch), err)
	}
	// Check after creating the opening: a concurrent restore of the metadata then either sees this chain, or is seen
	// here.
	if err := s.meta.CheckIncarnation(ctx); err != nil {
		return errors.Join(fmt.Errorf("open chain %d: %w", uint64(epoch), err), c.Writer.Close(ctx))
	}
	unfit := s.probeJournals(ctx, c)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.tasks.Closed() { // the next boot seals it
		return errors.Join(api.ErrClosed, c.Writer.Close(ctx))
	}
	s.chains[epoch] = c
	c.listed.Store(true)
	if s.failed != nil {
		close(c.over)
		return s.failed
	}
	if unfit != nil {
		close(c.over)
		s.tasks.Go(func() { s.sealAndSettle(c) })
		return unfit
	}
	if c.journal != nil {
		s.tasks.Go(func() { s.tendJournals(c) })
	}
	b.chain = c
	close(b.ready)
	s.tasks.Go(func() { s.leaveIfSealed(c) })
	s.tasks.Go(func() { s.followLease(c) })
	s.tasks.Go(func() { s.tendCuts(c) })
	return nil
}

// leaveIfSealed ends a new chain that was sealed while its opening waited for the bucket. Watch did not know the chain
// then, and looks again only when the metadata change.
func (s *Set) leaveIfSealed(c *Chain) {
	if m, ok := s.meta.Chain(c.Epoch); ok && m.State != fsm.ChainOpen {
		s.Over(c, segment.ErrSealed)
	}
}

func (s *Set) segmentOptions(c *Chain) segment.Options {
	o := s.cfg.Options
	o.Durable = func(f *fragment.Frozen) {
		s.cfg.Durable(f)
		c.published.Store(f.Head.N)
	}
	o.Lease = func() bool { return s.meta.LeaseHeld(c.Epoch) && !s.pauser.stops(c) }
	o.Commit = func(ctx context.Context, cut fragment.Cut) error { return s.commitCut(ctx, c.Epoch, cut) }
	o.Merge = func(ctx context.Context, cut fragment.Cut) error { return s.commitMerge(ctx, c.Epoch, cut) }
	o.Over = func(err error) { s.Over(c, err) }
	s.meta.View(func(m *fsm.State) {
		o.Level = m.Cluster().Feature
		// On a full disk, waiting appends fill the shared buffer. The cleaner that is to make room for them has one
		// batch in flight, and gets a buffer of its own.
		if l, ok := m.Log(c.Log); ok && fsm.IsBase(l.Name) {
			o.Room = nil
			o.Backlog = nil
		}
	})
	return o
}

func (s *Set) identity(e fragment.Epoch) segment.Chain {
	id := s.meta.Self
	return segment.Chain{
		Cluster: id.Cluster, Incarnation: id.Incarnation, Epoch: e,
		Node: id.Node, Boot: id.Boot, Nonce: id.Nonce, Window: uint64(s.cfg.Window),
	}
}
