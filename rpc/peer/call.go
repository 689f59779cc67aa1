package peer

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc"
	peerv1 "github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

// Propose asks the leader to put a command through raft.
func (c *Client) Propose(ctx context.Context, to health.Callee, q *peerv1.ProposeRequest) (*peerv1.ProposeResponse, error) {
	return ask(ctx, c, to, false, q, peerv1.PeerServiceClient.Propose)
}

// Confirm asks the leader for a Raft index that covers everything committed before the call.
func (c *Client) Confirm(ctx context.Context, to health.Callee) (*peerv1.ConfirmResponse, error) {
	return ask(ctx, c, to, false, &peerv1.ConfirmRequest{}, peerv1.PeerServiceClient.Confirm)
}

// Renew asks the leader to renew a lease of this node. It waits for no other
// call.
func (c *Client) Renew(ctx context.Context, to health.Callee, q *peerv1.RenewRequest) (*peerv1.RenewResponse, error) {
	return ask(ctx, c, to, true, q, peerv1.PeerServiceClient.Renew)
}

// Place asks the leader which node shall write a log.
func (c *Client) Place(ctx context.Context, to health.Callee, q *peerv1.PlaceRequest) (*peerv1.PlaceResponse, error) {
	return ask(ctx, c, to, false, q, peerv1.PeerServiceClient.Place)
}

// Join asks the leader to take this node into the group.
func (c *Client) Join(ctx context.Context, to health.Callee, q *peerv1.JoinRequest) (*peerv1.JoinResponse, error) {
	return ask(ctx, c, to, true, q, peerv1.PeerServiceClient.Join)
}

// Release asks the node that writes a log to hand it over.
func (c *Client) Release(ctx context.Context, to health.Callee, q *peerv1.ReleaseRequest) (*peerv1.ReleaseResponse, error) {
	return ask(ctx, c, to, false, q, peerv1.PeerServiceClient.Release)
}

// Take makes a node the writer of a log that has none.
func (c *Client) Take(ctx context.Context, to health.Callee, q *peerv1.TakeRequest) (*peerv1.TakeResponse, error) {
	return ask(ctx, c, to, false, q, peerv1.PeerServiceClient.Take)
}

// Tail asks the node that writes a log for its linearizable tail.
func (c *Client) Tail(ctx context.Context, to health.Callee, q *peerv1.TailRequest) (*peerv1.TailResponse, error) {
	return ask(ctx, c, to, false, q, peerv1.PeerServiceClient.Tail)
}

// PauseWrites makes the call of that name at a node. It waits for no other call.
func (c *Client) PauseWrites(ctx context.Context, to health.Callee, q *peerv1.PauseWritesRequest) (*peerv1.PauseWritesResponse, error) {
	return askOn(ctx, c, to, true, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*peerv1.PauseWritesResponse, error) {
		return peerv1.NewPauseServiceClient(x).PauseWrites(ctx, q, opts...)
	})
}

// CarryPositions makes the call of that name at a node. It waits for no other call, because one such
// call may depend on another.
func (c *Client) CarryPositions(ctx context.Context, to health.Callee, q *peerv1.CarryPositionsRequest) (*peerv1.CarryPositionsResponse, error) {
	return askOn(ctx, c, to, true, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*peerv1.CarryPositionsResponse, error) {
		return peerv1.NewPositionServiceClient(x).CarryPositions(ctx, q, opts...)
	})
}

// Subscribe makes the call of that name at a node.
func (c *Client) Subscribe(ctx context.Context, to health.Callee, q *peerv1.SubscribeRequest) error {
	_, err := askOn(ctx, c, to, false, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*peerv1.SubscribeResponse, error) {
		return peerv1.NewFeedServiceClient(x).Subscribe(ctx, q, opts...)
	})
	return err
}

// UploadChain makes the call of that name at a node.
func (c *Client) UploadChain(ctx context.Context, to health.Callee, q *peerv1.UploadChainRequest) error {
	_, err := askOn(ctx, c, to, false, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*peerv1.UploadChainResponse, error) {
		return peerv1.NewUploadServiceClient(x).UploadChain(ctx, q, opts...)
	})
	return err
}

// Probe asks a node about another one. It waits for no other call.
func (c *Client) Probe(ctx context.Context, to health.Callee, r health.ProbeRequest) (health.Finding, error) {
	q := &peerv1.ProbeRequest{
		Identity: r.Identity, Boot: r.Boot, Ping: r.Ping, Silence: r.Silence, Check: r.Check, BucketLimitMicros: r.BucketLimit.Microseconds(),
	}
	a, err := askOn(ctx, c, to, true, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*peerv1.ProbeResponse, error) {
		return peerv1.NewProbeServiceClient(x).Probe(ctx, q, opts...)
	})
	return health.Finding{
		Refused: a.GetRefused(), Reached: a.GetReached(), LastIndex: a.GetLastIndex(), Silent: a.GetSilent(), Stalled: a.GetStalled(),
		Check: health.Check{Fault: health.Cause(a.GetFault()), Quick: a.GetQuick(), Bucket: time.Duration(a.GetBucketMicros()) * time.Microsecond},
	}, err
}

// ask makes a unary call. An urgent one does not wait for a slot.
func ask[Q, A any](ctx context.Context, c *Client, to health.Callee, urgent bool, q Q, f func(peerv1.PeerServiceClient, context.Context, Q, ...grpc.CallOption) (*A, error)) (*A, error) {
	return askOn(ctx, c, to, urgent, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*A, error) {
		return f(x.rpc, ctx, q, opts...)
	})
}

// askOn is ask for any service.
func askOn[A any](ctx context.Context, c *Client, to health.Callee, urgent bool, f func(context.Context, *conn, ...grpc.CallOption) (*A, error)) (*A, error) {
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, CallTimeout)
		defer cancel()
	}
	x, before, err := c.acquire(to, false)
	if err != nil {
		return nil, &BrokenError{Addr: to.Addr, Err: err}
	}
	if !urgent {
		select {
		case x.slots <- struct{}{}:
			defer func() { <-x.slots }()
		case <-ctx.Done():
			c.release(x, false)
			return nil, &BrokenError{Addr: to.Addr, Err: ctx.Err()}
		}
	}
	var a *A
	var reached peer.Peer // of the connection that the call was given to
	out, err := c.outgoing(ctx)
	if err == nil {
		a, err = f(out, x, grpc.Peer(&reached))
	}
	said := fromStatus(err)
	c.release(x, err == nil || said != nil)
	switch {
	case err == nil:
		return a, nil
	case said != nil:
		return nil, said
	}
	err = c.broken(ctx, to.Addr, reached.Addr != nil, err)
	if errors.Is(err, context.DeadlineExceeded) {
		c.silent(x, before)
	}
	return nil, err
}

// broken returns the error for a call or feed that got no answer.
func (c *Client) broken(ctx context.Context, addr string, sent bool, err error) error {
	switch s, ok := status.FromError(err); {
	case rpc.IsWrongNode(err):
		return &BrokenError{Addr: addr, Err: fmt.Errorf("%w: %s", health.ErrWrongNode, s.Message())}
	case ctx.Err() != nil:
		err = ctx.Err()
	case c.ctx.Err() != nil:
		err = errClosed
	case ok && s.Code() == codes.DeadlineExceeded: // gRPC, or the other node, saw it before ctx did
		err = context.DeadlineExceeded
	case ok && s.Code() == codes.Unavailable:
		err = errors.New(s.Message())
	}
	return &BrokenError{Addr: addr, Sent: sent, Err: err}
}
