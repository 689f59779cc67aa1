package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/shardlog"
	"github.com/wpd-io/wpd/internal/txn"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

// outgoing returns a context for the calls that this node makes while it serves one. The router would not pass
// on a call whose context says that it was forwarded.
func (s *Service) outgoing(ctx context.Context, most time.Duration) (context.Context, context.CancelFunc) {
	own, cancel := context.WithTimeout(s.shards.Context(), most)
	stop := context.AfterFunc(ctx, cancel)
	return own, func() {
		stop()
		cancel()
	}
}

// callWriter makes a call at the node that writes a log.
func (s *Service) callWriter(ctx context.Context, log fragment.LogID, q *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	return s.cfg.Router.Transact(ctx, log, q, s.serve)
}

// callShard makes a call at a shard's coordinator. It creates the shard if need be.
func (s *Service) callShard(ctx context.Context, shard int, q *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	log, err := s.shardLog(ctx, shard)
	if err != nil {
		return nil, err
	}
	q.Shard = uint32(shard)
	return s.callWriter(ctx, log, q)
}

// callExistingShard makes a call about an id, without creating its shard.
func (s *Service) callExistingShard(ctx context.Context, shard int, q *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	ctx, cancel := s.outgoing(ctx, callPatience)
	defer cancel()
	if err := s.shards.Confirm(ctx); err != nil {
		return nil, err
	}
	if s.shards.Log(shard) == 0 {
		return nil, notFound(q.GetId())
	}
	a, err := s.callShard(ctx, shard, q)
	if errors.Is(err, api.ErrMoved) {
		err = fmt.Errorf("%w: %v", api.ErrUnavailable, err)
	}
	return a, err
}

// callAllShards makes a call that stores nothing at each shard that exists. The other answers are nil.
func (s *Service) callAllShards(ctx context.Context, most time.Duration, request func() *peerv1.TransactRequest) ([]*peerv1.TransactResponse, error) {
	ctx, cancel := s.outgoing(ctx, most)
	defer cancel()
	if err := s.shards.Confirm(ctx); err != nil {
		return nil, err
	}
	var g errgroup.Group
	answers := make([]*peerv1.TransactResponse, shardlog.Count)
	for shard := range answers {
		if s.shards.Log(shard) != 0 {
			g.Go(func() (err error) {
				if answers[shard], err = s.callShard(ctx, shard, request()); err != nil {
					return fmt.Errorf("%w: the transactions of shard %d: %v", api.ErrUnavailable, shard, err)
				}
				return nil
			})
		}
	}
	err := g.Wait()
	return answers, err
}

// Serve answers another node's call. It is a peer.TransactFunc.
func (s *Service) Serve(ctx context.Context, q *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	if s.cfg.Router.Participant() == nil {
		return nil, fmt.Errorf("%w: the node is starting", api.ErrUnavailable)
	}
	ctx, cancel := s.outgoing(ctx, 2*callPatience)
	defer cancel()
	return s.serve(ctx, q)
}

func (s *Service) serve(ctx context.Context, q *peerv1.TransactRequest) (_ *peerv1.TransactResponse, err error) {
	a := &peerv1.TransactResponse{}
	p := txn.Producer{ID: q.GetProducer(), Epoch: int16(q.GetEpoch())}
	switch call := q.GetCall().(type) {
	case *peerv1.TransactRequest_Join:
		g, err := s.joinHere(ctx, q.GetId(), p, fragment.LogID(call.Join.GetParticipant()), call.Join.GetImplicit())
		a.Serial = g.Serial
		a.Decision = decisionTo(g.Last)
		return a, err
	case *peerv1.TransactRequest_End:
		a.Ended, err = s.endHere(ctx, call.End.GetParticipants(), txn.End{Decision: decisionFrom(call.End.GetDecision()), Probe: p.ID})
		return a, err
	case *peerv1.TransactRequest_Append:
		acks, err := s.appendHere(ctx, rpc.AtomicFrom(call.Append), q.GetToken())
		a.Appended = rpc.AtomicAcksTo(acks)
		return a, err
	case *peerv1.TransactRequest_Stage:
		part := rpc.AtomicFrom(&logv1.AppendAtomicRequest{Parts: []*logv1.AtomicPart{call.Stage}}).Parts[0]
		ack, err := s.cfg.Router.Participant().Stage(ctx, p, s.Join(q.GetId(), p, false), part)
		a.Appended = rpc.AtomicAcksTo([]api.Ack{ack})
		return a, err
	case *peerv1.TransactRequest_Settle:
		open, err := s.Open(ctx, fragment.LogID(call.Settle))
		return a, cmp.Or(err, s.Resolve(ctx, fragment.LogID(call.Settle), open))
	}
	c, err := s.coordinator(ctx, int(q.GetShard()%shardlog.Count))
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	err = c.serve(ctx, q, p, a)
	c.mu.Unlock()
	if ctx.Err() != nil && err != nil {
		return nil, err
	}
	return a, cmp.Or(c.term.Confirm(ctx), err)
}

// serve answers the calls about a whole shard.
func (c *coordinator) serve(ctx context.Context, q *peerv1.TransactRequest, p txn.Producer, a *peerv1.TransactResponse) error {
	switch call := q.GetCall().(type) {
	case *peerv1.TransactRequest_Resolve:
		d, err := c.resolve(ctx, p.ID, call.Resolve.GetSerial(), fragment.LogID(call.Resolve.GetParticipant()))
		a.Decision = decisionTo(d)
		return err
	case *peerv1.TransactRequest_CheckEpoch:
		return c.checkEpoch(p)
	case *peerv1.TransactRequest_Pause:
		a.Progress = []uint64{uint64(c.start), c.commits}
		if !call.Pause.GetResume() {
			return c.pause(ctx, call.Pause.GetPause())
		}
		c.resume(call.Pause.GetPause())
	case *peerv1.TransactRequest_List:
		c.awaitProbes(ctx)
		a.Transactions = c.list(call.List)
	case *peerv1.TransactRequest_Describe:
		c.awaitProbes(ctx)
		t := c.ids[q.GetId()]
		if t == nil || !t.row.exists() {
			return notFound(q.GetId())
		}
		a.Transactions = append(a.Transactions, c.describeFully(t))
	case *peerv1.TransactRequest_Abort:
		return c.abortForOperator(ctx, q.GetId(), p)
	default:
		return fmt.Errorf("%w: this node does not know the call", api.ErrInvalid)
	}
	return nil
}

func decisionTo(d txn.Decision) *peerv1.TxnDecision {
	return &peerv1.TxnDecision{Producer: d.Producer, Serial: d.Serial, Commit: d.Commit}
}

func decisionFrom(m *peerv1.TxnDecision) txn.Decision {
	return txn.Decision{Producer: m.GetProducer(), Serial: m.GetSerial(), Commit: m.GetCommit()}
}
