package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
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

// coordinator serves the ids of one shard for one term. Its memory has the durable rows: a write that fails
// ends the term. Its methods need mu, unless they say otherwise, and release it only in wait.
type coordinator struct {
	service *Service
	index   int
	shard   *shardlog.Shard[*table]
	term    fragment.Attachment
	ctx     context.Context // ends with the term
	resign  context.CancelCauseFunc
	loaded  chan struct{} // closed once the term is stored

	mu      sync.Mutex
	ids     map[string]*state
	active  map[*state]bool // the ids that tend looks at
	bytes   int
	tokens  map[string]int
	evicted time.Time

	pauses  map[uint64]chan struct{} // each is closed when it ends
	start   fragment.LSN             // of the term's first entry
	commits uint64                   // that were begun in the term
}

// state is one transactional id.
type state struct {
	row   *row
	users int           // calls that have or want the gate
	gate  chan struct{} // not nil while a call has the id; closed when it is done
	// appending is a gate for a whole atomic append, whose participants join meanwhile.
	appending chan struct{}
	tending   bool

	wanted   []fragment.LogID // by the calls at the gate, so that one write serves all
	used     map[fragment.LogID]time.Time
	delivery *delivery // nil: all participants have the last decision
	open
}

// open is the transaction with the row's serial.
type open struct {
	began  fragment.Micros // 0: it has not, as far as is known
	joined map[fragment.LogID]bool
	// inherited says that it may have begun in an earlier term, with any of the row's participants.
	inherited bool
	// connected is when the newest connection was opened that has announced a participant.
	connected time.Time
}

// run lasts as long as the term. It does not need mu.
func (c *coordinator) run() {
	err := c.load()
	if err == nil {
		close(c.loaded)
		err = c.shard.Watch(c.ctx, c.service.cfg.Topics.Watch(), c.term, errNotCoordinator)
	}
	c.resign(fmt.Errorf("%w: %v", errNotCoordinator, err))
}

func (c *coordinator) load() error {
	if err := c.service.shards.Confirm(c.ctx); err != nil {
		return err
	}
	c.shard.Configure(c.ctx, c.term)
	rows, err := shardlog.Do(c.ctx, c.shard, true, func(_ context.Context, t *table) ([]*row, error) {
		if t.term > c.term || !c.shard.Holds(c.term) {
			return nil, errNotCoordinator
		}
		t.setTerm(c.term)
		c.start = t.Tail()
		return slices.Collect(maps.Values(t.rows)), nil
	})
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range rows {
		x := &state{row: r, open: open{inherited: true}}
		if c.ids[r.id] = x; r.announced {
			x.began = r.updated
		}
		if c.count(r, 1); len(r.participants) > 0 || r.restored || r.announced {
			c.active[x] = true
			x.delivery = &delivery{End: txn.End{Decision: r.last.public(), Probe: r.producer.ID}, logs: r.participants, done: make(chan struct{})}
			c.deliver(x)
		}
	}
	return err
}

// wait returns nil when done is closed.
func (c *coordinator) wait(ctx context.Context, done <-chan struct{}) error {
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-done:
	case <-c.ctx.Done():
	case <-ctx.Done():
		return cmp.Or(c.ended(), error(errConcurrent))
	}
	return c.ended()
}

// ended returns an error once the term is over. It does not need mu.
func (c *coordinator) ended() error {
	if err := context.Cause(c.ctx); err == nil || errors.Is(err, errNotCoordinator) {
		return err
	}
	return errNotCoordinator
}

// confirm returns nil if the term has lasted until the call, so that all that was read from memory before
// was current. The caller must not hold mu.
func (c *coordinator) confirm(ctx context.Context) error {
	if err := c.service.shards.Confirm(ctx); err != nil {
		return err
	}
	if !c.shard.Holds(c.term) {
		c.resign(errNotCoordinator)
	}
	return c.ended()
}

// through runs f as the only holder of one of an id's gates.
func (c *coordinator) through(ctx context.Context, x *state, gate *chan struct{}, f func() error) error {
	x.users++
	defer func() {
		if x.users--; x.users == 0 {
			if x.wanted = nil; x.row.producer.ID == 0 {
				delete(c.ids, x.row.id)
			}
		}
	}()
	for *gate != nil {
		if err := c.wait(ctx, *gate); err != nil {
			return err
		}
	}
	*gate = make(chan struct{})
	defer func() {
		close(*gate)
		*gate = nil
	}()
	return f()
}

// exclusive runs f with an id's gate, once it is known what the earlier terms have left of it.
func (c *coordinator) exclusive(ctx context.Context, x *state, f func() error) error {
	return c.through(ctx, x, &x.gate, func() error {
		if x.inherited {
			if err := c.awaitDelivery(ctx, x); err != nil {
				return err
			}
		}
		if x.row.restored {
			next := *x.row
			next.restored, next.producer, next.previous = false, c.newProducer(), txn.Producer{}
			if next.last.next == next.last.of { // the End of a later, lost transaction would look like its retry
				next.last.next = txn.Producer{}
			}
			if err := c.replace(ctx, x, next, byRecovery); err != nil {
				return err
			}
		}
		return f()
	})
}

// with calls f at the coordinator of an id, with mu held. An answer that f has not stored is confirmed.
func (s *Service) with(ctx context.Context, id string, f func(*coordinator, *state) error) error {
	c, err := s.coordinator(ctx, ShardOf(id))
	if err != nil {
		return err
	}
	c.mu.Lock()
	x := c.ids[id]
	if x == nil {
		x = &state{row: &row{id: id}}
		c.ids[id] = x
	}
	before, alone := x.row, x.users == 0
	err = f(c, x)
	stored := alone && x.row != before // by a write that began during this call
	c.mu.Unlock()
	if stored || errs.Has[*api.BusyError](err) {
		return err
	}
	return cmp.Or(c.confirm(ctx), err)
}

// enqueue gives rows their place in the shard's order. The channel is closed when they are durable, or the term has ended.
func (c *coordinator) enqueue(rows ...*row) <-chan struct{} {
	done := make(chan struct{})
	finish := func(err error) {
		if err != nil {
			c.resign(fmt.Errorf("%w: %v", errNotCoordinator, err))
		}
		close(done)
	}
	err := c.shard.Enqueue(c.ctx, func(_ context.Context, t *table) error {
		if t.term != c.term || c.ctx.Err() != nil {
			return errNotCoordinator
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

// store makes a row durable. The caller has the gate, and keeps it until the outcome is known.
func (c *coordinator) store(x *state, next row) error {
	if err := c.admit(x.row, &next); err != nil {
		return err
	}
	c.count(x.row, -1)
	c.count(&next, 1)
	if err := c.wait(c.ctx, c.enqueue(&next)); err != nil {
		return err
	}
	x.row, c.active[x] = &next, true
	return nil
}

// newProducer returns a random id whose low bits name the shard.
func (c *coordinator) newProducer() txn.Producer {
	random := rand.Int64N((math.MaxInt64 - idempotentIDs) / shardlog.Count)
	return txn.Producer{ID: idempotentIDs + random*shardlog.Count + int64(c.index)}
}

// raised returns the row with the next epoch. As in Kafka, no client gets the highest.
func (c *coordinator) raised(r *row) row {
	next := *r
	next.previous = r.producer
	if next.producer.Epoch++; r.producer.ID == 0 || next.producer.Epoch == math.MaxInt16 {
		next.producer = c.newProducer()
	}
	return next
}

// advance gives a row its next serial. The clock keeps a restored row from using one again.
func (r *row) advance() {
	r.serial, r.updated, r.announced = max(r.serial+1, uint64(now())), now(), false
}

// replace stores a row with another producer or epoch, and aborts the open transaction.
func (c *coordinator) replace(ctx context.Context, x *state, next row, why cause) error {
	if x.began != 0 {
		return c.decide(ctx, x, next, false, why)
	}
	next.advance()
	err := c.store(x, next)
	x.open = open{}
	return err
}

// decide stores the outcome of the open transaction with the row next, and begins to deliver it.
func (c *coordinator) decide(ctx context.Context, x *state, next row, commit bool, why cause) error {
	if err := c.awaitDelivery(ctx, x); err != nil {
		return err
	}
	if commit {
		if err := c.admitCommit(ctx); err != nil {
			return err
		}
	}
	next.last = decision{of: x.row.producer, serial: x.row.serial, commit: commit, cause: why}
	if why != byProducer && why != byRecovery {
		next.last.next = next.producer
	}
	next.advance()
	next.participants = x.needed(participantIdle)
	d := &delivery{End: txn.End{Decision: next.last.public()}, logs: slices.Sorted(maps.Keys(x.joined)), began: x.began, done: make(chan struct{})}
	x.delivery, d.busy = d, true // a pause waits for it from now on
	if err := c.store(x, next); err != nil {
		c.resign(err)
		return c.ended()
	}
	x.open, d.busy = open{}, false
	c.deliver(x)
	c.service.ended.WithLabelValues(outcomeLabel(commit), causeNames[why]).Inc()
	if why != byClient {
		c.service.cfg.Logger.Info("aborted a transaction", "id", next.id, "by", causeNames[why], "open_for", since(d.began).Round(time.Millisecond))
	}
	return nil
}

// needed returns the row's participants that have joined, or were used within a time. The last decision must be delivered.
func (x *state) needed(within time.Duration) []fragment.LogID {
	maps.DeleteFunc(x.used, func(_ fragment.LogID, at time.Time) bool { return time.Since(at) >= within })
	return slices.DeleteFunc(slices.Clone(x.row.participants), func(log fragment.LogID) bool { return !x.joined[log] && x.used[log].IsZero() })
}

// note adds a participant to the open transaction, which began at the given time or earlier.
func (c *coordinator) note(x *state, log fragment.LogID, began fragment.Micros) {
	if x.joined == nil {
		x.joined = map[fragment.LogID]bool{}
	}
	if x.used == nil {
		x.used = map[fragment.LogID]time.Time{}
	}
	x.began, x.joined[log], x.used[log], c.active[x] = min(cmp.Or(x.began, now()), began), true, time.Now(), true
}

func union(lists ...[]fragment.LogID) []fragment.LogID {
	all := slices.Concat(lists...)
	slices.Sort(all)
	return slices.Compact(all)
}

// enlist adds participants to the open transaction, and stores those that the row lacks.
func (c *coordinator) enlist(ctx context.Context, x *state, logs []fragment.LogID, announce bool) error {
	if announce && !x.row.announced || slices.ContainsFunc(logs, func(log fragment.LogID) bool {
		_, stored := slices.BinarySearch(x.row.participants, log)
		return !stored
	}) {
		next := *x.row
		next.participants, next.updated, x.wanted = union(next.participants, logs, x.wanted), now(), nil
		next.announced = next.announced || announce
		if len(next.participants) > participantsMax {
			if err := c.awaitDelivery(ctx, x); err != nil {
				return err
			}
			next.participants = union(x.needed(0), logs)
		}
		if err := txn.Within("partitions of a transaction", len(next.participants), participantsMax); err != nil {
			return err
		}
		if err := c.store(x, next); err != nil {
			return err
		}
	}
	for _, log := range logs {
		c.note(x, log, now())
	}
	return nil
}

func (x *state) overdue() bool { return x.began != 0 && since(x.began) >= x.row.timeout }

// orphaned reports whether an atomic append is open whose producer, an earlier coordinator, is gone.
func (x *state) orphaned() bool { return x.row.atomic && x.inherited && x.began != 0 }

// abortOrphan needs the id's gate. The cause is the same as if the append had been repeated.
func (c *coordinator) abortOrphan(ctx context.Context, x *state) error {
	if !x.orphaned() {
		return nil
	}
	return c.decide(ctx, x, c.raised(x.row), false, byProducer)
}

// resting reports whether the row can do without its participants, so that a new coordinator asks none.
func (x *state) resting() bool {
	return x.began == 0 && x.delivery == nil && len(x.row.participants) > 0 && since(x.row.updated) >= participantIdle
}

// tend does what needs no client: it delivers decisions, ends transactions that time out or are orphaned, and fences after a recovery.
func (c *coordinator) tend() {
	for x := range c.active {
		switch {
		case x.tending:
		case x.delivery != nil:
			c.deliver(x)
		case x.overdue(), x.orphaned(), x.resting(), x.row.restored:
			x.users++
			x.tending = c.service.shards.Go(func() { c.tendID(x) })
		case x.began == 0 && len(x.row.participants) == 0:
			x.used = nil
			delete(c.active, x)
		}
	}
}

// tendID takes mu itself.
func (c *coordinator) tendID(x *state) {
	c.mu.Lock()
	defer c.mu.Unlock()
	x.users--
	err := c.exclusive(c.ctx, x, func() error {
		switch next := *x.row; {
		case x.overdue():
			return c.decide(c.ctx, x, c.raised(x.row), false, byTimeout)
		case x.resting():
			next.participants = nil
			return c.store(x, next)
		}
		return c.abortOrphan(c.ctx, x)
	})
	if x.tending = false; err != nil {
		c.service.cfg.Logger.Debug("the next coordinator looks after a transactional id", "id", x.row.id, "err", err)
	}
}
