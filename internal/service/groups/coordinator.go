package groups

import (
	"context"
	"fmt"
	"sync"

	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

var errNotCoordinator = fmt.Errorf("%w: this node is not the group's coordinator", api.ErrMoved)

// coordinator serves the groups of one shard for one term. It implements shardlog.Coordinator.
//
// Its calls fail with the cause of the term's end, and not with Term.Err. So a client of a shard that cannot be
// written hears that the coordinator is unavailable, and not that it has moved.
type coordinator struct {
	service *Service
	shard   *shardlog.Shard
	term    *shardlog.Term
	ctx     context.Context // of the term
	tickets txn.Tickets

	// A call takes its place in the shard's order while it holds mu. So a commit that was
	// checked against a generation is stored before the next generation is.
	mu       sync.Mutex
	active   map[string]*group // those with members, or whose last member's leaving is not stored yet
	accounts accounts          // of active
	patterns map[string]matches
}

func (s *Service) newCoordinator(_ int, term *shardlog.Term) *coordinator {
	return &coordinator{
		service: s, shard: term.Shard(), term: term, ctx: term.Context(),
		active: map[string]*group{}, accounts: newAccounts(), patterns: map[string]matches{},
	}
}

// Load continues the stored generations. Their sessions begin anew.
func (c *coordinator) Load(from shardlog.TermTable) (start func()) {
	t := from.(*table)
	live := map[string]stored{}
	for name, g := range t.groups {
		if len(g.generation.Members) > 0 {
			live[name] = *g
		}
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for name, g := range live {
			c.activate(name, g.token, g.generation)
		}
	}
}

// Stop ends the timers of all groups.
func (c *coordinator) Stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, g := range c.active {
		g.stop()
	}
	clear(c.active)
}

// lock takes mu, unless the term has ended.
func (c *coordinator) lock() error {
	c.mu.Lock()
	if c.ctx.Err() != nil {
		c.mu.Unlock()
		return context.Cause(c.ctx)
	}
	return nil
}

// locked calls f with mu held, unless the term has ended.
func (c *coordinator) locked(f func()) {
	if c.lock() == nil {
		defer c.mu.Unlock()
		f()
	}
}

// await receives an answer, unless the call or the term ends first.
func await[T any](ctx context.Context, c *coordinator, answer <-chan T) (v T, _ error) {
	select {
	case v = <-answer:
		return v, nil
	case <-c.ctx.Done():
		return v, context.Cause(c.ctx)
	case <-ctx.Done():
		return v, fmt.Errorf("%w: wait for the group: %w", api.ErrUnavailable, context.Cause(ctx))
	}
}

// start is shardlog.Start within the term.
func start[R any](ctx context.Context, c *coordinator, writes bool, f func(*table) (R, error)) (wait func() (R, error)) {
	return shardlog.Start(ctx, c.shard, writes, func(_ context.Context, t *table) (none R, _ error) {
		if err := c.term.Fence(t); err != nil {
			return none, err
		}
		return f(t)
	})
}

// enqueue is start with a callback. That runs with mu held, in the order of the calls, unless the
// term has ended.
func (c *coordinator) enqueue(f func(*table) error, done func(error)) {
	err := c.shard.Enqueue(c.ctx, func(_ context.Context, current shardlog.Table) error {
		t := current.(*table)
		if err := c.term.Fence(t); err != nil {
			return err
		}
		return f(t)
	}, func(err error) { c.locked(func() { done(err) }) })
	if err != nil {
		c.term.End(err)
	}
}
