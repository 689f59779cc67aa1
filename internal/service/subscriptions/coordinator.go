package subscriptions

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// leaseStoredAfter is how long a lease may stay only in memory. Most deliveries are done sooner, and cost no round
	// of their own.
	leaseStoredAfter = 100 * time.Millisecond
	// answersFirst is how long a new coordinator delivers nothing. Its predecessor may not have stored the last leases,
	// and their answers arrive together with the first calls for more.
	answersFirst = 500 * time.Millisecond
)

var errNotCoordinator = fmt.Errorf("%w: this node no longer coordinates the subscription", api.ErrUnavailable)

// key is how callers name a subscription.
type key struct {
	log          fragment.LogID
	prefix, name string
}

func (h *header) key() key {
	if h.log == 0 {
		return key{prefix: h.source, name: h.name}
	}
	return key{log: h.log, name: h.name}
}

// coordinator serves the subscriptions of one shard for one term. It implements shardlog.Coordinator.
type coordinator struct {
	*Service
	term  *shardlog.Term
	ctx   context.Context // of the term
	nonce uint64          // tells this term's receipts from others

	mu            sync.Mutex // also guards the subscriptions
	subscriptions map[key]*subscription
	pending       int          // of all subscriptions
	deletions     uint64       // of logs, as far as followDeletions has looked
	serial        uint64       // of the last lease
	base          fragment.LSN // of a stored snapshot

	changed    []*subscription // since the last round began
	next, last *round          // next is nil, or the last one if that has not begun
	leaseTimer *time.Timer     // nil: no lease waits for a round
}

func (s *Service) newCoordinator(_ int, term *shardlog.Term) *coordinator {
	return &coordinator{Service: s, term: term, ctx: term.Context(), nonce: rand.Uint64N(1<<35-1) + 1, subscriptions: map[key]*subscription{}}
}

// Load implements shardlog.Coordinator.
func (c *coordinator) Load(from shardlog.TermTable) (start func()) {
	all, base := from.(*table).current(), from.(*table).Base()
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.base = base
		c.deletions = c.deletionCount()
		for _, x := range all {
			s := c.add(x)
			s.resumeAt = now() + micros(answersFirst)
			if s.warning == lostUpdates {
				s.warn(lostUpdates)
			}
			s.dropDeletedLogs()
			s.steer()
		}
	}
}

// Stop implements shardlog.Coordinator.
func (c *coordinator) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.subscriptions {
		s.stop(c.term.Err())
	}
	if c.leaseTimer != nil {
		c.leaseTimer.Stop()
	}
}

// lock takes mu, unless the term has ended.
func (c *coordinator) lock() error {
	c.mu.Lock()
	if c.ctx.Err() != nil {
		c.mu.Unlock()
		return c.term.Err()
	}
	c.followDeletions()
	return nil
}

// locked calls f with mu held, unless the term has ended.
func (c *coordinator) locked(f func()) {
	if c.lock() == nil {
		defer c.mu.Unlock()
		f()
	}
}

// round stores all that has changed when it begins.
type round struct {
	changes []change
	settled []settledUnit
	stored  chan struct{} // stays open if the round fails, which ends the term
}

type settledUnit struct {
	of *subscription
	*unit
}

// store returns a round that has not begun.
func (c *coordinator) store() *round {
	if c.next != nil {
		return c.next
	}
	r := &round{stored: make(chan struct{})}
	c.next = r
	c.last = r
	stage := func(_ context.Context, t shardlog.Table) error { return c.stage(r, t.(*table)) }
	if err := c.term.Shard().Enqueue(c.ctx, stage, func(err error) { c.finish(r, err) }); err != nil {
		c.term.End(err)
	}
	return r
}

// storeSoon begins a round within leaseStoredAfter.
func (c *coordinator) storeSoon() {
	if c.next != nil || c.leaseTimer != nil {
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(leaseStoredAfter, func() {
		c.locked(func() {
			if c.leaseTimer == timer {
				c.store()
			}
		})
	})
	c.leaseTimer = timer
}

// stage runs again if the shard repeats the round.
func (c *coordinator) stage(r *round, t *table) error {
	if err := c.term.Fence(t); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.base = t.Base()
	if c.next == r {
		c.next = nil
		for _, s := range c.changed {
			r.changes = append(r.changes, s.takeChange())
		}
		c.changed = nil
		if c.leaseTimer != nil {
			c.leaseTimer.Stop()
			c.leaseTimer = nil
		}
	}
	t.staged = append(t.staged, r.changes...)
	return nil
}

func (c *coordinator) finish(r *round, err error) {
	if err != nil {
		c.term.End(err)
		return
	}
	c.locked(func() {
		for i, u := range r.settled {
			u.settling--
			if u.of.stopped != nil {
				continue
			}
			u.of.schedule(u.unit)
			if isLastOfIts := i+1 == len(r.settled) || r.settled[i+1].of != u.of; isLastOfIts {
				u.of.steer()
			}
		}
		r.changes = nil
		r.settled = nil
	})
	close(r.stored)
}

// await waits for a round, which may be nil. It must not hold mu. Errors: api.ErrUncertain.
func (c *coordinator) await(ctx context.Context, r *round) error {
	if r == nil {
		return nil
	}
	var cause error
	select {
	case <-r.stored:
		return nil
	case <-c.ctx.Done():
		cause = context.Cause(c.ctx)
	case <-ctx.Done():
		cause = context.Cause(ctx)
	}
	return fmt.Errorf("%w: the subscription may have been changed: %v", api.ErrUncertain, cause)
}

// errMissing is in the error of find.
var errMissing = fmt.Errorf("%w", api.ErrNotFound)

func notFound(ref api.SubscriptionRef) error {
	if ref.ID != 0 {
		return fmt.Errorf("%v: %w: it was deleted", ref, errMissing)
	}
	return fmt.Errorf("%v: %w", ref, errMissing)
}

// keyOf finds the log of a reference. Without a confirmation, that may be one that was just deleted.
func (c *coordinator) keyOf(ctx context.Context, ref api.SubscriptionRef) (key, error) {
	if ref.Prefix != "" {
		return key{prefix: ref.Prefix, name: ref.Name}, nil
	}
	log, err := c.cfg.Logs.Lookup(ctx, ref.Log)
	return key{log: log.ID, name: ref.Name}, err
}

// with calls f for a subscription whose creation is stored, with mu held. Errors: errMissing, among others.
func (c *coordinator) with(ctx context.Context, ref api.SubscriptionRef, f func(*subscription) error) error {
	k, err := c.keyOf(ctx, ref)
	if err != nil {
		return err
	}
	for {
		first, err := c.tryWith(k, ref, f)
		if first == nil {
			return err
		}
		if err := c.await(ctx, first); err != nil {
			return fmt.Errorf("%w: %v", api.ErrUnavailable, err)
		}
	}
}

// tryWith returns a round if the caller must wait for that, and try again.
func (c *coordinator) tryWith(k key, ref api.SubscriptionRef, f func(*subscription) error) (*round, error) {
	if err := c.lock(); err != nil {
		return nil, err
	}
	defer c.mu.Unlock()
	if c.subscriptions[k] == nil && k.log != 0 {
		c.restoreLog(k.log)
	}
	s := c.subscriptions[k]
	switch {
	case s == nil || ref.ID != 0 && ref.ID != s.id:
		return nil, notFound(ref)
	case s.stopped != nil:
		return nil, s.stopped
	case !s.createdIn.isStored():
		return s.createdIn, nil
	}
	defer s.steer()
	return nil, f(s)
}

func (r *round) isStored() bool {
	if r == nil {
		return true
	}
	select {
	case <-r.stored:
		return true
	default:
		return false
	}
}

func micros(d time.Duration) fragment.Micros { return fragment.Micros(d.Microseconds()) }
