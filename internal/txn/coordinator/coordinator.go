package coordinator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/errs"
	"github.com/wpd-io/wpd/internal/shardlog"
	"github.com/wpd-io/wpd/internal/txn"
	"github.com/wpd-io/wpd/wal/api"
)

var (
	errNotCoordinator = fmt.Errorf("%w: this node is not the coordinator of the transactional id", api.ErrMoved)
	errConcurrent     = &api.BusyError{What: "the transactional id waits for the markers of its last transaction, or for a backup"}
	errUnknownID      = fmt.Errorf("%w: the transactional id has expired, or has another producer id", api.ErrUnknownProducer)
)

// coordinator serves the ids of one shard for one term. It implements shardlog.Coordinator.
//
// Its memory has the durable rows: a write that fails ends the term. Its methods need mu, unless they say
// otherwise, and release it only in await and stageParts.
type coordinator struct {
	service *Service
	index   int // of the shard
	term    *shardlog.Term[*table]
	ctx     context.Context // of the term

	mu     sync.Mutex
	ids    map[string]*transaction
	active map[*transaction]bool // the ids that startDueWork looks at

	bytes   int            // of all rows
	tokens  map[string]int // the bytes of each token's rows
	evicted time.Time      // when makeRoom last ran

	pauses  map[uint64]chan struct{} // each is closed when it ends
	start   fragment.LSN             // of the term's first entry
	commits uint64                   // that were begun in the term
}

func (s *Service) newCoordinator(shard int, term *shardlog.Term[*table]) *coordinator {
	return &coordinator{
		service: s, index: shard, term: term, ctx: term.Context(),
		ids: map[string]*transaction{}, active: map[*transaction]bool{}, tokens: map[string]int{}, pauses: map[uint64]chan struct{}{},
	}
}

// Load takes over the ids of earlier terms. It takes mu itself.
//
// A row does not say whether its last decision was delivered, nor whether its producer has joined participants
// since. So an id with participants starts in a Prepare state again, or as Empty if it has no decision, until they
// have answered the probe. Only an announced transaction is Ongoing at once.
func (c *coordinator) Load(stored *table) (start func()) {
	firstEntry := stored.Tail()
	rows := slices.Collect(maps.Values(stored.rows))
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.start = firstEntry
		for _, r := range rows {
			c.inherit(r)
		}
	}
}

func (c *coordinator) inherit(r *row) {
	t := &transaction{row: r, open: openTransaction{inherited: true}}
	if r.announced {
		t.open.began = r.updated
	}
	c.ids[r.id] = t
	c.count(r, 1)
	if len(r.participants) > 0 || r.restored || r.announced {
		c.active[t] = true
		t.delivery = &delivery{End: txn.End{Decision: r.last.public(), Probe: r.producer.ID}, logs: r.participants, done: make(chan struct{})}
		c.deliver(t)
	}
}

// Stop has nothing to do: all work of a coordinator ends with its ctx.
func (c *coordinator) Stop() {}

// atCoordinator calls f with mu held, if this node is the coordinator of an id.
//
// A replaced coordinator may not know that yet. So unless f has stored a row, which proves the term, its answer
// counts only after the leader has confirmed the term.
func (s *Service) atCoordinator(ctx context.Context, id string, f func(*coordinator, *transaction) error) error {
	c, err := s.coordinator(ctx, ShardOf(id))
	if err != nil {
		return err
	}
	c.mu.Lock()
	t := c.ids[id]
	if t == nil {
		t = &transaction{row: &row{id: id}}
		c.ids[id] = t
	}
	before := t.row
	alone := t.users == 0
	err = f(c, t)
	stored := alone && t.row != before // by a write that began during this call
	c.mu.Unlock()
	if stored || errs.Has[*api.BusyError](err) {
		return err
	}
	return cmp.Or(c.term.Confirm(ctx), err)
}

// await releases mu until done is closed. Errors: errNotCoordinator; errConcurrent if ctx ends first.
func (c *coordinator) await(ctx context.Context, done <-chan struct{}) error {
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-done:
	case <-c.ctx.Done():
	case <-ctx.Done():
		return cmp.Or(c.term.Err(), error(errConcurrent))
	}
	return c.term.Err()
}

// store makes a row durable. The caller has the gate, and keeps it until the outcome is known.
func (c *coordinator) store(t *transaction, next row) error {
	if err := c.admit(t.row, &next); err != nil {
		return err
	}
	c.count(t.row, -1)
	c.count(&next, 1)
	if err := c.await(c.ctx, c.enqueue(&next)); err != nil {
		return err
	}
	t.row = &next
	c.active[t] = true
	return nil
}

// enqueue gives rows their place in the shard's order. The channel is closed when they are durable. If they
// cannot be stored, the term ends, and the channel may stay open.
func (c *coordinator) enqueue(rows ...*row) <-chan struct{} {
	done := make(chan struct{})
	finish := func(err error) {
		if err != nil {
			c.term.End(err)
		}
		close(done)
	}
	err := c.term.Shard().Enqueue(c.ctx, func(_ context.Context, t *table) error {
		if err := c.term.Fence(t); err != nil {
			return err
		}
		for _, r := range rows {
			t.set(r)
		}
		return nil
	}, finish)
	if err != nil {
		finish(err)
	}
	return done
}
