package router

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/peer"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

// transactCallsMax bounds the calls of one depth that a node has open at other nodes. They share those
// nodes' limit of peer calls with leases and feeds.
const transactCallsMax = 96

// transacting is the router's state for transactions.
type transacting struct {
	settle func(context.Context, fragment.LogID) error
	ids    txn.OpenIDs
	calls  [4]chan struct{} // by depthOf
}

// depthOf orders calls by which may wait for which. Each depth has its own limit, so they cannot deadlock.
func depthOf(q *peerv1.TransactRequest) int {
	switch {
	case q.GetAppend() != nil:
		return 0
	case q.GetStage() != nil, q.GetSettle() != 0:
		return 1
	case q.GetEnd() != nil:
		return 3
	}
	return 2
}

// SetTransactions must be called before Start. settle returns when a log has the markers of all decided transactions.
func (s *Router) SetTransactions(settle func(context.Context, fragment.LogID) error, ids txn.OpenIDs) {
	s.txns.settle = settle
	s.txns.ids = ids
	for i := range s.txns.calls {
		s.txns.calls[i] = make(chan struct{}, transactCallsMax)
	}
}

// openTransactions implements txn.OpenIDs. Only the node that a caller has come to knows which ids it may see.
func (s *Router) openTransactions(ctx context.Context, log fragment.LogID) []string {
	if s.txns.ids == nil || rpc.Forwarded(ctx) {
		return nil
	}
	return s.txns.ids(ctx, log)
}

// nameTransactions adds the ids to another node's *api.OpenTransactionError.
func (s *Router) nameTransactions(ctx context.Context, err error) error {
	if open, ok := errors.AsType[*api.OpenTransactionError](err); ok {
		open.Transactions = strings.Join(s.openTransactions(ctx, open.LogID), ", ")
	}
	return err
}

// Participant implements transactions.Router.
func (s *Router) Participant() txn.Logs {
	if logs := s.Local(); logs != nil {
		return logs.Transactions()
	}
	return nil
}

// CheckPart implements transactions.Router.
func (s *Router) CheckPart(ctx context.Context, p txn.Producer, part api.AtomicPart) error {
	logs, err := s.AwaitLocal(ctx)
	if err != nil {
		return err
	}
	return logs.Transactions().CheckPart(ctx, p, part)
}

// Transact implements transactions.Router.
func (s *Router) Transact(ctx context.Context, log fragment.LogID, q *peerv1.TransactRequest, here peer.TransactFunc) (a *peerv1.TransactResponse, _ error) {
	if _, err := s.AwaitLocal(ctx); err != nil {
		return nil, err
	}
	policy, doubt := retries.RepeatablePost, false
	if _, aborts := q.GetCall().(*peerv1.TransactRequest_Abort); aborts { // a second one could hit the next transaction
		policy = retries.Post
	}
	err := policy.Do(func(int) (err error) {
		addr := ""
		if !s.single() {
			if addr, err = s.writerOf(ctx, log); err != nil {
				return s.streams.unlessDeleted(ctx, log, err)
			}
		}
		if addr == "" {
			a, err = here(ctx, q)
		} else {
			a, err = s.transactAt(ctx, log, addr, q)
		}
		doubt = doubt || policy.Retries(err)
		return err
	}, func(n int, err error) error {
		if s.cfg.Draining.Err() != nil || policy.Sleep(ctx, n) != nil {
			return err
		}
		return nil
	})
	if doubt && q.GetAppend() != nil {
		err = txn.AfterDoubt(err)
	}
	if err != nil {
		return nil, err
	}
	return a, nil
}

func (s *Router) transactAt(ctx context.Context, log fragment.LogID, addr string, q *peerv1.TransactRequest) (a *peerv1.TransactResponse, err error) {
	select {
	case s.txns.calls[depthOf(q)] <- struct{}{}:
		defer func() { <-s.txns.calls[depthOf(q)] }()
	case <-ctx.Done():
		return nil, &api.BusyError{What: "too many calls of transactions wait for other nodes"}
	}
	_ = s.untilTakeover(ctx, log, addr, true, func(ctx context.Context) error { // the policy repeats it, whatever ended it
		a, err = s.peers.Transact(ctx, s.calleeAt(addr), q)
		return nil
	})
	if broken, ok := errors.AsType[*peer.BrokenError](err); ok && broken.Sent {
		return nil, fmt.Errorf("%w: %v", api.ErrUncertain, err)
	}
	return a, PeerError(err)
}

// queueOf returns where a Kafka batch waits. A transaction's first batch waits for its coordinator, and
// must not hold up the log's other producers. Two producers that share a key only wait for each other.
func (t *Topics) queueOf(b topics.Batch) (*queues, fragment.LogID) {
	if b.Join == nil {
		return &t.queues, b.Log
	}
	return &t.joining, b.Log ^ fragment.LogID(b.Producer.ID)
}
