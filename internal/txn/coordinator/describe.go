package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/auth"
	"github.com/wpd-io/wpd/internal/shardlog"
	"github.com/wpd-io/wpd/internal/txn"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

// pageMax keeps a page of ids within a message.
const pageMax = 1000

// States are those of a transactional id, by Kafka's names.
var States = []string{"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"}

func notFound(id string) error { return fmt.Errorf("transactional id %q: %w", id, api.ErrNotFound) }

// awaitProbes gives a new coordinator a moment to learn which transactions are open.
func (c *coordinator) awaitProbes(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	for x := range c.active {
		if x.inherited && c.awaitDelivery(ctx, x) != nil {
			return
		}
	}
}

// logs returns the participants that have no marker yet.
func (x *state) logs() []fragment.LogID {
	return union(slices.Collect(maps.Keys(x.joined)), cmp.Or(x.delivery, &delivery{}).logs)
}

func (x *state) describe() *logv1.Transaction {
	r, outcome := x.row, "Abort"
	t := &logv1.Transaction{
		Id: r.id, State: "Empty", ProducerId: r.producer.ID, Epoch: int32(r.producer.Epoch), TimeoutMicros: r.timeout.Microseconds(),
		UpdatedMicros: int64(r.updated), EndedBy: causeNames[r.last.cause],
	}
	if r.last.commit {
		outcome = "Commit"
	}
	switch {
	case x.began != 0:
		t.State, t.BeganMicros = "Ongoing", int64(x.began)
	case x.delivery != nil && r.last.cause != 0:
		t.State, t.BeganMicros = "Prepare"+outcome, int64(cmp.Or(x.delivery.began, r.updated))
	case r.last.next == r.producer, r.last.cause == byRecovery && r.producer.Epoch == 0:
		t.State = "Complete" + outcome
	}
	if r.acks != nil {
		t.Sequence = new(r.sequence)
	}
	return t
}

func (c *coordinator) describeFully(x *state) *logv1.Transaction {
	t := x.describe()
	c.service.cfg.Meta.View(func(m *fsm.State) {
		for _, log := range x.logs() {
			if l, ok := m.Log(log); ok && fsm.Internal(l.Name) {
				t.Offsets = true
			} else if ok {
				t.Logs = append(t.Logs, l.Name)
			}
		}
	})
	if d := x.delivery; d != nil && d.err != nil {
		t.Problem = strings.ToValidUTF8(d.err.Error(), "?")
	}
	return t
}

func byID(a, b *logv1.Transaction) int { return cmp.Compare(a.Id, b.Id) }

// list returns one more than a page, if there are so many.
func (c *coordinator) list(r *logv1.ListTransactionsRequest) (all []*logv1.Transaction) {
	for id, x := range c.ids {
		switch finished := x.began == 0 && x.delivery == nil; {
		case x.row.producer.ID == 0, id <= r.GetAfter(), !strings.HasPrefix(id, r.GetPrefix()):
		case finished && (r.GetOpen() || strings.HasPrefix(id, txn.AnonymousPrefix)):
		case r.GetLogId() == 0 || slices.Contains(x.logs(), fragment.LogID(r.GetLogId())):
			all = append(all, x.describe())
		}
	}
	slices.SortFunc(all, byID)
	return all[:min(len(all), pageMax+1)]
}

// ListHere returns the ids of Kafka producers that this node coordinates.
func (s *Service) ListHere(ctx context.Context) (all []*logv1.Transaction, _ error) {
	if err := s.shards.Confirm(ctx); err != nil {
		return nil, err
	}
	for shard := range s.shards.Choose(true) {
		c, err := s.coordinator(ctx, shard)
		if c == nil && errors.Is(err, errNotCoordinator) {
			continue
		} else if err != nil {
			return nil, err
		}
		c.mu.Lock()
		c.awaitProbes(ctx)
		for _, x := range c.ids {
			if x.row.producer.ID != 0 && !x.row.atomic {
				all = append(all, x.describe())
			}
		}
		c.mu.Unlock()
	}
	return all, nil
}

// about makes a call about an id, without creating its shard.
func (s *Service) about(ctx context.Context, shard int, q *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	ctx, cancel := s.own(ctx, callPatience)
	defer cancel()
	if err := s.shards.Confirm(ctx); err != nil {
		return nil, err
	} else if s.shards.Log(shard) == 0 {
		return nil, notFound(q.GetId())
	}
	a, err := s.atShard(ctx, shard, q)
	if errors.Is(err, api.ErrMoved) {
		err = fmt.Errorf("%w: %v", api.ErrUnavailable, err)
	}
	return a, err
}

// Show describes an id, with the logs that the caller may know of.
func (s *Service) Show(ctx context.Context, caller *auth.Call, id string) (*logv1.Transaction, error) {
	if err := cmp.Or(txn.CheckID(id), caller.AllowTransaction(id)); err != nil {
		return nil, err
	}
	a, err := s.about(ctx, ShardOf(id), &peerv1.TransactRequest{Id: id, Call: &peerv1.TransactRequest_Describe{}})
	if err != nil {
		return nil, err
	}
	t := a.Transactions[0]
	if t.Logs = slices.DeleteFunc(t.Logs, func(log string) bool { return !caller.Sees(log) }); t.Problem != "" && !caller.IsAdmin() {
		t.Problem = "a log does not take its marker; an administrator sees why"
	}
	return t, nil
}

// AbortAt aborts the whole transaction that a producer has open in a log, unless it is decided.
func (s *Service) AbortAt(ctx context.Context, log fragment.LogID, p txn.Producer) error {
	if err := s.Settle(ctx, log); err != nil {
		return err
	}
	open, err := s.Open(ctx, log)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(open, func(o fragment.OpenTxn) bool { return o.Producer == p.ID }) {
		return fmt.Errorf("%w: producer %d has no open transaction in the partition", txn.ErrState, p.ID)
	}
	_, err = s.about(ctx, int(p.ID%shardlog.Count), &peerv1.TransactRequest{Producer: p.ID, Epoch: int32(p.Epoch), Call: &peerv1.TransactRequest_Abort{}})
	return err
}

// abort ends the open transaction of an id or, without one, of a producer.
func (c *coordinator) abort(ctx context.Context, id string, p txn.Producer) error {
	x := c.ids[id]
	if id == "" {
		x = cmp.Or(c.byProducer(p.ID)...)
	}
	if x == nil || x.row.producer.ID == 0 {
		return notFound(id)
	}
	return c.exclusive(ctx, x, func() error {
		if id == "" && p != x.row.producer {
			return x.fenced(p)
		} else if x.began == 0 {
			return fmt.Errorf("%w: %q has no open transaction; its state is %s", txn.ErrState, x.row.id, x.describe().State)
		}
		defer c.linger(ctx, x)
		return c.decide(ctx, x, c.raised(x.row), false, byOperator)
	})
}
