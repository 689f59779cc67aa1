package txncoordinator

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

var (
	errNotCoordinator = fmt.Errorf("%w: this node is not the coordinator of the transactional id", api.ErrMoved)
	// errConcurrent tells the client to repeat a call that has run out of time while it waited. Its text names
	// the usual causes. Kafka's name for this is CONCURRENT_TRANSACTIONS.
	errConcurrent = &api.BusyError{What: "the transactional id waits for the markers of its last transaction, or for a backup"}
	errUnknownID  = fmt.Errorf("%w: the transactional id has expired, or has another producer id", api.ErrUnknownProducer)
)

// coordinator serves the ids of one shard for one term. It implements shardlog.Coordinator.
//
// It answers from its copy of the shard's rows. That copy stays true because a failed write ends the term,
// and the next coordinator loads the rows again.
//
// The caller of a method must hold mu, unless the method says otherwise. Only await and stageParts release it.
type coordinator struct {
	service *Service
	shard   int
	term    *shardlog.Term
	ctx     context.Context // ends with the term

	afterLoss bool // the rows were loaded without entries that an operator has given up

	mu     sync.Mutex
	ids    map[string]*transaction
	active map[*transaction]bool // the ids that startDueWork looks at

	// For the limits on memory; see limits.go.
	usedBytes    int            // the sum of row.size over all rows
	usedByToken  map[string]int // the same sum for each access token that has created ids
	lastEviction time.Time      // when makeRoom last ran

	// For pauses of commits, which backups ask for; see pause.go. The caller of a pause compares firstEntry and
	// commitsBegun before and after it. If either has changed, a commit may have got past the pause.
	pauses       map[uint64]chan struct{} // by the pause's id; the channel is closed when the pause ends
	firstEntry   fragment.LSN             // where the term begins in the shard's log
	commitsBegun uint64                   // in this term
}

func (s *Service) newCoordinator(shard int, term *shardlog.Term) *coordinator {
	return &coordinator{
		service: s, shard: shard, term: term, ctx: term.Context(),
		ids: map[string]*transaction{}, active: map[*transaction]bool{}, usedByToken: map[string]int{}, pauses: map[uint64]chan struct{}{},
	}
}

// Load copies the rows that earlier terms have stored. The function that it returns takes mu, and takes over their ids.
//
// A row does not say whether its last decision was delivered, nor whether its producer has begun another
// transaction since. So the coordinator delivers the decision again, with a probe: it asks each participant
// whether the producer has a transaction open there. Until they have answered, the id is in a Prepare state, or
// Empty if it has no decision. The exception is a transaction that its producer has announced with Add.
// The row records that beginning, so the id is Ongoing at once.
func (c *coordinator) Load(from shardlog.TermTable) (start func()) {
	stored := from.(*table)
	firstEntry := stored.Tail()
	rows := slices.Collect(maps.Values(stored.rows))
	afterLoss := c.term.Shard().HasAcceptedLoss()
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.firstEntry = firstEntry
		c.afterLoss = afterLoss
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
	c.addUsage(r)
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
// A replaced coordinator may not know yet that it is replaced, and would answer from outdated memory. So the
// result of f is returned only with proof that the term has lasted into this call: either a row was stored
// meanwhile, or the cluster's leader confirms the term.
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
	noEarlierWrite := t.users == 0 // another call's write may have become durable before this call began
	err = f(c, t)
	termProven := noEarlierWrite && t.row != before
	c.mu.Unlock()
	// A BusyError only asks the client to try again, which is harmless even from a replaced coordinator.
	if termProven || errs.Has[*api.BusyError](err) {
		return err
	}
	return cmp.Or(c.term.Confirm(ctx), err)
}

// await releases mu until done is closed. It returns errNotCoordinator if the term has ended. If ctx ends first,
// it returns errConcurrent instead of the context's error: the awaited work goes on, so the client should try again.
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

// store makes next the id's row, and returns once it is durable. The caller must hold t.gate. The wait ends only
// with the write or the term, not with the caller's context, so the gate is never freed while the outcome is open.
func (c *coordinator) store(t *transaction, next row) error {
	if err := c.admit(t.row, &next); err != nil {
		return err
	}
	c.removeUsage(t.row)
	c.addUsage(&next)
	if err := c.await(c.ctx, c.enqueue(&next)); err != nil {
		return err
	}
	t.row = &next
	c.active[t] = true
	return nil
}

// enqueue queues a write of rows, behind the shard's earlier writes. The channel is closed when the write has
// succeeded or failed. A failure ends the term first, so check term.Err afterwards, as await does.
// If the term ends before the write begins, the write is dropped and the channel is never closed.
func (c *coordinator) enqueue(rows ...*row) <-chan struct{} {
	done := make(chan struct{})
	finish := func(err error) {
		if err != nil {
			c.term.End(err)
		}
		close(done)
	}
	err := c.term.Shard().Enqueue(c.ctx, func(_ context.Context, current shardlog.Table) error {
		t := current.(*table)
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
