package coordinator

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/router/logcall"
	"github.com/wpd-io/wpd/internal/shardlog"
	"github.com/wpd-io/wpd/internal/txn"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

const (
	// callPatience bounds a call to another node. It outlasts a take-over.
	callPatience = 15 * time.Second
	// endsAtOnce bounds the participants of one call, whose errors must fit a message.
	endsAtOnce = 512
	// strayAge is how long a transaction is open at a participant before that asks the coordinator about it.
	strayAge = 10 * time.Second
)

// delivery is a decision on its way to the participants.
type delivery struct {
	txn.End
	logs  []fragment.LogID // that may lack it
	began fragment.Micros  // of its transaction; 0: not known
	busy  bool             // the decision is being stored, or an attempt runs
	err   error            // of the last attempt
	done  chan struct{}
}

func (c *coordinator) awaitDelivery(ctx context.Context, x *state) error {
	if x.delivery == nil {
		return nil
	}
	return c.wait(ctx, x.delivery.done)
}

// deliver begins an attempt, unless one runs. tend begins the next.
func (c *coordinator) deliver(x *state) {
	d := x.delivery
	if d.busy {
		return
	}
	if len(d.logs) == 0 {
		x.delivery = nil
		close(d.done)
		return
	}
	d.busy = c.service.shards.Go(func() {
		answers := c.service.endAll(c.ctx, d.logs, d.End)
		c.service.recordDeletions(c.ctx, d.logs, answers)
		c.mu.Lock()
		defer c.mu.Unlock()
		warned := d.err != nil
		d.logs, d.busy, d.err = nil, false, nil
		for log, a := range answers {
			if a.err != nil {
				d.logs, d.err = append(d.logs, log), fmt.Errorf("log %d: %w", log, a.err)
			} else if a.began != 0 {
				c.note(x, log, a.began)
			}
		}
		if d.err == nil {
			c.deliver(x)
		} else if !warned && c.ctx.Err() == nil {
			c.service.cfg.Logger.Warn("cannot write a transaction's marker yet", "id", x.row.id, "err", d.err)
		}
	})
}

// endAnswer is that of one participant.
type endAnswer struct {
	began fragment.Micros
	err   error
}

// endAll takes a decision to participants, with one call for each node. A deleted participant needs none.
func (s *Service) endAll(ctx context.Context, logs []fragment.LogID, e txn.End) map[fragment.LogID]endAnswer {
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	var mu sync.Mutex
	var wg sync.WaitGroup
	answers := make(map[fragment.LogID]endAnswer, len(logs))
	var send func(some ...uint64)
	send = func(some ...uint64) {
		wg.Go(func() {
			q := &peerv1.TransactRequest{Producer: e.Probe, Call: &peerv1.TransactRequest_End{End: &peerv1.TxnEnd{Participants: some, Decision: decisionTo(e.Decision)}}}
			all, err := s.call(ctx, fragment.LogID(some[0]), q)
			mu.Lock()
			defer mu.Unlock()
			for i, log := range some {
				a := endAnswer{err: err}
				if err == nil {
					a = endAnswer{fragment.Micros(all.Ended[i].GetBeganMicros()), rpc.FromError(all.Ended[i].GetError())}
				}
				if a.err != nil && len(some) > 1 {
					send(log) // alone, it follows its own log
				} else if !errors.Is(a.err, api.ErrNotFound) {
					answers[fragment.LogID(log)] = a
				}
			}
		})
	}
	byNode := map[string][]uint64{}
	for _, log := range logs {
		if writer, _ := s.cfg.Router.OwnerOf(log); writer != "" {
			byNode[writer] = append(byNode[writer], uint64(log))
		} else {
			send(uint64(log))
		}
	}
	for _, all := range byNode {
		for some := range slices.Chunk(all, endsAtOnce) {
			send(some...)
		}
	}
	wg.Wait()
	return answers
}

// endHere applies a decision at participants of this node.
func (s *Service) endHere(ctx context.Context, logs []uint64, e txn.End) ([]*peerv1.TxnEnded, error) {
	all, failed := make([]*peerv1.TxnEnded, len(logs)), make([]error, len(logs))
	var wg sync.WaitGroup
	for i, log := range logs {
		wg.Go(func() {
			began, err := s.endOne(ctx, fragment.LogID(log), e)
			all[i], failed[i] = &peerv1.TxnEnded{BeganMicros: int64(began), Error: rpc.ToError(err)}, err
		})
	}
	if wg.Wait(); len(logs) == 1 {
		return all, failed[0]
	}
	return all, nil
}

func (s *Service) endOne(ctx context.Context, log fragment.LogID, e txn.End) (fragment.Micros, error) {
	l, err := s.find(ctx, log)
	if err != nil {
		return 0, err
	}
	if strings.HasPrefix(l.Name, fsm.GroupLogsPrefix) {
		return s.cfg.Groups.End(ctx, log, e)
	}
	return s.cfg.Router.Participant().End(ctx, log, e)
}

// resolve returns the decision about a transaction that is open at a participant; zero while it may still be committed.
// A transaction that no row knows has its markers already, or its row is lost.
func (c *coordinator) resolve(ctx context.Context, producer int64, serial uint64, log fragment.LogID) (txn.Decision, error) {
	for _, x := range c.byProducer(producer) {
		if last := x.row.last; last.of.ID == producer && last.serial == serial {
			return last.public(), nil
		} else if x.row.producer.ID == producer && x.row.serial == serial {
			c.note(x, log, now())
			if !x.orphaned() && !x.row.restored {
				return txn.Decision{}, nil
			}
			// exclusive itself aborts the transaction of a restored row.
			if err := c.exclusive(ctx, x, func() error { return c.abortOrphan(ctx, x) }); err != nil {
				return txn.Decision{}, err
			}
			return c.resolve(ctx, producer, serial, log)
		}
	}
	return txn.Decision{Producer: producer, Serial: serial}, nil
}

// byProducer returns the ids whose present or last transaction is of a producer.
func (c *coordinator) byProducer(producer int64) (all []*state) {
	for _, x := range c.ids {
		if x.row.producer.ID == producer || x.row.last.of.ID == producer {
			all = append(all, x)
		}
	}
	return all
}

// Resolve asks the coordinators about transactions that are open at a participant, and applies the
// decisions. Afterwards the participant has all of them that were acknowledged before the call.
func (s *Service) Resolve(ctx context.Context, log fragment.LogID, open []fragment.OpenTxn) error {
	var g errgroup.Group
	g.SetLimit(64)
	for _, o := range open {
		g.Go(func() error {
			a, err := s.atShard(ctx, int(o.Producer%shardlog.Count), &peerv1.TransactRequest{
				Producer: o.Producer, Call: &peerv1.TransactRequest_Resolve{Resolve: &peerv1.TxnResolve{Participant: uint64(log), Serial: o.Serial}},
			})
			if d := decisionFrom(a.GetDecision()); err == nil && d.Producer != 0 {
				err = s.endAll(ctx, []fragment.LogID{log}, txn.End{Decision: d})[log].err
			}
			return err
		})
	}
	return g.Wait()
}

// Settle is a txn.Settle.
func (s *Service) Settle(ctx context.Context, log fragment.LogID) error {
	if !s.inUse() {
		return nil
	}
	ctx, cancel := s.own(ctx, callPatience)
	defer cancel()
	_, err := s.call(ctx, log, &peerv1.TransactRequest{Call: &peerv1.TransactRequest_Settle{Settle: uint64(log)}})
	if logcall.RepeatablePost.Retries(err) {
		return fmt.Errorf("%w: wait for the markers of log %d: %v", api.ErrUnavailable, log, err)
	}
	return err
}

// Open returns the open transactions of a log that no other node writes.
func (s *Service) Open(ctx context.Context, log fragment.LogID) ([]fragment.OpenTxn, error) {
	return s.cfg.Router.Participant().Open(ctx, log)
}

// sweep ends the transactions that their coordinator will not, because a marker or a row was lost.
func (s *Service) sweep(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, callPatience)
	defer cancel()
	var g errgroup.Group
	g.SetLimit(16)
	for _, p := range []txn.Participants{s.cfg.Router.Participant(), s.cfg.Groups} {
		for log, open := range p.AllOpen(ctx) {
			old := slices.DeleteFunc(slices.Clone(open), func(o fragment.OpenTxn) bool { return since(o.Time).Abs() < strayAge })
			g.Go(func() error { return s.Resolve(ctx, log, old) })
		}
	}
	if err := g.Wait(); err != nil {
		s.cfg.Logger.Debug("the next sweep asks about open transactions again", "err", err)
	}
}
