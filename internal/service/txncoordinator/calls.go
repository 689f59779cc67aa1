package txncoordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/service/shardlog"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/txn"
)

// outgoing returns a context for the calls that this node makes while it serves one. It ends with ctx, but has
// none of its values: ctx may be marked as forwarded, and the router does not forward a call twice.
func (s *Service) outgoing(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	own, cancel := context.WithTimeout(s.shards.Context(), timeout)
	stop := context.AfterFunc(ctx, cancel)
	return own, func() {
		stop()
		cancel()
	}
}

// isTransient reports whether a call has failed because its log has moved, or its node is unavailable or closing.
// The call may have taken effect, and a later one may succeed.
func isTransient(err error) bool { return retries.RepeatablePost.Retries(err) }

// callWriter makes a call at the node that writes a log.
func (s *Service) callWriter(ctx context.Context, log fragment.LogID, req *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	return s.cfg.Router.Transact(ctx, log, req, s.serve)
}

// callShard makes a call at a shard's coordinator. It creates the shard if need be.
func (s *Service) callShard(ctx context.Context, shard int, req *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	log, err := s.shardLog(ctx, shard)
	if err != nil {
		return nil, err
	}
	req.Shard = uint32(shard)
	return s.callWriter(ctx, log, req)
}

// callExistingShard makes a call about an id, without creating its shard.
func (s *Service) callExistingShard(ctx context.Context, shard int, req *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	if err := s.shards.Writable(); err != nil {
		return nil, err
	}
	ctx, cancel := s.outgoing(ctx, callPatience)
	defer cancel()
	if err := s.shards.Confirm(ctx); err != nil {
		return nil, err
	}
	if s.shards.Log(shard) == 0 {
		return nil, notFound(req.GetId())
	}
	resp, err := s.callShard(ctx, shard, req)
	if errors.Is(err, api.ErrMoved) {
		err = fmt.Errorf("%w: %v", api.ErrUnavailable, err)
	}
	return resp, err
}

// callAllShards makes a call that stores nothing at each shard that exists. The answer of a missing shard is nil.
func (s *Service) callAllShards(ctx context.Context, timeout time.Duration, request func() *peerv1.TransactRequest) ([]*peerv1.TransactResponse, error) {
	if err := s.shards.Writable(); err != nil {
		return nil, err
	}
	ctx, cancel := s.outgoing(ctx, timeout)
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
func (s *Service) Serve(ctx context.Context, req *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	if s.cfg.Router.Participant() == nil {
		return nil, fmt.Errorf("%w: the node is starting", api.ErrUnavailable)
	}
	ctx, cancel := s.outgoing(ctx, 2*callPatience)
	defer cancel()
	return s.serve(ctx, req)
}

func (s *Service) serve(ctx context.Context, req *peerv1.TransactRequest) (_ *peerv1.TransactResponse, err error) {
	resp := &peerv1.TransactResponse{}
	p := txn.Producer{ID: req.GetProducer(), Epoch: int16(req.GetEpoch())}
	switch call := req.GetCall().(type) {
	case *peerv1.TransactRequest_Join:
		grant, err := s.joinHere(ctx, req.GetId(), p, fragment.LogID(call.Join.GetParticipant()), call.Join.GetImplicit())
		resp.Serial = grant.Serial
		resp.Decision = decisionTo(grant.Last)
		return resp, err
	case *peerv1.TransactRequest_End:
		resp.Ended, err = s.endHere(ctx, call.End.GetParticipants(), txn.End{Decision: decisionFrom(call.End.GetDecision()), Probe: p.ID})
		return resp, err
	case *peerv1.TransactRequest_Append:
		acks, err := s.appendHere(ctx, rpc.AtomicFrom(call.Append), req.GetToken())
		resp.Appended = rpc.AtomicAcksTo(acks)
		return resp, err
	case *peerv1.TransactRequest_Stage:
		part := rpc.AtomicFrom(&logv1.AppendAtomicRequest{Parts: []*logv1.AtomicPart{call.Stage}}).Parts[0]
		if len(part.Entries) == 0 {
			return s.checkHere(ctx, p, part)
		}
		ack, err := s.cfg.Router.Participant().Stage(ctx, p, s.Join(req.GetId(), p, false), part)
		resp.Appended = rpc.AtomicAcksTo([]api.Ack{ack})
		return resp, err
	case *peerv1.TransactRequest_Settle:
		open, err := s.Open(ctx, fragment.LogID(call.Settle))
		return resp, cmp.Or(err, s.Resolve(ctx, fragment.LogID(call.Settle), open))
	}
	c, err := s.coordinator(ctx, int(req.GetShard()%shardlog.Count))
	if loss := c.awaitedLoss(); loss != nil {
		return answerAtLoss(req, loss, err)
	}
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	err = c.serve(ctx, req, p, resp)
	c.mu.Unlock()
	if ctx.Err() != nil && err != nil {
		return nil, err
	}
	return resp, cmp.Or(c.term.Confirm(ctx), err)
}

// awaitedLoss is Term.AwaitedLoss. c may be nil.
func (c *coordinator) awaitedLoss() error {
	if c == nil {
		return nil
	}
	return c.term.AwaitedLoss()
}

// answerAtLoss answers for a shard that waits at a loss, so that a call to all shards gets past it. Other calls fail.
func answerAtLoss(req *peerv1.TransactRequest, loss, refusal error) (*peerv1.TransactResponse, error) {
	switch req.GetCall().(type) {
	case *peerv1.TransactRequest_Pause: // it commits nothing, and any coordinator that loads it has other progress
		return &peerv1.TransactResponse{Progress: []uint64{0, 0}}, nil
	case *peerv1.TransactRequest_List: // no transaction has the empty id
		return &peerv1.TransactResponse{Transactions: []*logv1.Transaction{{Problem: strings.ToValidUTF8(loss.Error(), "?")}}}, nil
	}
	return nil, cmp.Or(refusal, loss)
}

// serve answers the calls about a whole shard.
func (c *coordinator) serve(ctx context.Context, req *peerv1.TransactRequest, p txn.Producer, resp *peerv1.TransactResponse) error {
	switch call := req.GetCall().(type) {
	case *peerv1.TransactRequest_Resolve:
		d, err := c.resolve(ctx, p.ID, call.Resolve.GetSerial(), fragment.LogID(call.Resolve.GetParticipant()))
		resp.Decision = decisionTo(d)
		if c.service.shards.Deleted(fragment.LogID(call.Resolve.GetParticipant())) {
			c.addLastDecided(resp, p.ID)
		}
		return err
	case *peerv1.TransactRequest_CheckEpoch:
		return c.checkEpoch(p)
	case *peerv1.TransactRequest_Pause:
		resp.Progress = []uint64{uint64(c.firstEntry), c.commitsBegun}
		if !call.Pause.GetResume() {
			return c.pause(ctx, call.Pause.GetPause())
		}
		c.resume(call.Pause.GetPause())
	case *peerv1.TransactRequest_List:
		c.awaitProbes(ctx)
		resp.Transactions = c.list(call.List)
	case *peerv1.TransactRequest_Describe:
		c.awaitProbes(ctx)
		t := c.ids[req.GetId()]
		if t == nil || !t.row.exists() {
			return notFound(req.GetId())
		}
		resp.Transactions = append(resp.Transactions, c.describeFully(t))
	case *peerv1.TransactRequest_Abort:
		return c.abortForOperator(ctx, req.GetId(), p)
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
