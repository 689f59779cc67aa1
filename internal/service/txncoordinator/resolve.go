package txncoordinator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// strayAge is how long a transaction is open at a participant before the participant asks the coordinator about it.
const strayAge = 10 * time.Second

// resolve returns the decision about a transaction that is open at a participant; zero while it may still be committed.
// If no row knows the transaction, the answer is an abort: either it has its markers already, or its row is lost.
func (c *coordinator) resolve(ctx context.Context, producer int64, serial uint64, log fragment.LogID) (txn.Decision, error) {
	for _, t := range c.idsOfProducer(producer) {
		last := t.row.last
		if last.of.ID == producer && last.serial == serial {
			return last.public(), nil
		}
		if t.row.producer.ID != producer || t.row.serial != serial {
			continue
		}
		c.addParticipant(t, log, now())
		if !t.isOrphaned() && !t.row.restored {
			return txn.Decision{}, nil
		}
		// Taking the gate aborts the transaction of a restored row.
		if err := c.exclusively(ctx, t, func() error { return c.abortIfOrphaned(ctx, t) }); err != nil {
			return txn.Decision{}, err
		}
		return c.resolve(ctx, producer, serial, log)
	}
	c.reportDoubt("producer", producer, "serial", serial, "log", uint64(log))
	return txn.Decision{Producer: producer, Serial: serial}, nil
}

// Resolve asks the coordinators about transactions that are open at a participant, and applies the
// decisions. Afterwards the participant has all of them that were acknowledged before the call.
func (s *Service) Resolve(ctx context.Context, log fragment.LogID, open []fragment.OpenTxn) error {
	var g errgroup.Group
	g.SetLimit(64)
	for _, o := range open {
		g.Go(func() error {
			answer, err := s.callShard(ctx, int(o.Producer%shardlog.Count), &peerv1.TransactRequest{
				Producer: o.Producer, Call: &peerv1.TransactRequest_Resolve{Resolve: &peerv1.TxnResolve{Participant: uint64(log), Serial: o.Serial}},
			})
			if err != nil {
				return err
			}
			d := decisionFrom(answer.GetDecision())
			if d.Producer == 0 { // it may still be committed
				return nil
			}
			return s.endAll(ctx, []fragment.LogID{log}, txn.End{Decision: d})[log].err
		})
	}
	return g.Wait()
}

// Settle is a txn.Settle.
func (s *Service) Settle(ctx context.Context, log fragment.LogID) error {
	if !s.inUse() || s.cfg.ReadOnly { // a read-only instance can only wait for the writer's markers
		return nil
	}
	ctx, cancel := s.outgoing(ctx, callPatience)
	defer cancel()
	_, err := s.callWriter(ctx, log, &peerv1.TransactRequest{Call: &peerv1.TransactRequest_Settle{Settle: uint64(log)}})
	if isTransient(err) {
		return fmt.Errorf("%w: wait for the markers of log %d: %v", api.ErrUnavailable, log, err)
	}
	return err
}

// Open returns the open transactions of a log that no other node writes.
func (s *Service) Open(ctx context.Context, log fragment.LogID) ([]fragment.OpenTxn, error) {
	return s.cfg.Router.Participant().Open(ctx, log)
}

// resolveStrays ends the transactions that their coordinator will not, because a marker or a row was lost.
func (s *Service) resolveStrays(ctx context.Context) {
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
