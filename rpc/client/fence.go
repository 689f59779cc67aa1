package client

import (
	"context"
	"time"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/rpc"
	logv1 "github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/logservice"
)

// fenceCheckTimeout is when a node counts as lost if it has not answered a check without confirmation. A node needs
// about a second at most for that, and a paused one keeps its connections long after it was taken over.
const fenceCheckTimeout = 3 * time.Second

// CheckFences implements logservice.FenceChecker.
func (s *Service) CheckFences(ctx context.Context, claims []logservice.Claim, confirm bool) (logservice.ClaimResults, error) {
	q := &logv1.CheckFencesRequest{Confirm: confirm}
	for _, c := range claims {
		q.Claims = append(q.Claims, &logv1.FenceClaim{LogId: uint64(c.Log), Generation: uint64(c.Generation), ProducerId: uint64(c.Producer), Epoch: uint64(c.Epoch)})
	}
	var a *logv1.CheckFencesResponse
	err := s.pool.attempt(ctx, anyNode, callTries, func(n *node) (err error) {
		a, err = n.checkFences(ctx, q)
		return err
	})
	if err != nil {
		return logservice.ClaimResults{}, err
	}
	r := logservice.ClaimResults{Errors: make([]error, len(claims)), Incarnation: a.GetIncarnation()}
	for _, f := range a.GetFailures() {
		if uint64(f.GetIndex()) >= uint64(len(claims)) || f.GetError() == nil {
			return logservice.ClaimResults{}, protocolErrorf("a failure of claim %d of %d, with the error %v", f.GetIndex(), len(claims), f.GetError())
		}
		r.Errors[f.GetIndex()] = rpc.FromError(f.GetError())
	}
	return r, nil
}

func (n *node) checkFences(ctx context.Context, q *logv1.CheckFencesRequest) (a *logv1.CheckFencesResponse, err error) {
	limited := ctx
	if !q.GetConfirm() {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, fenceCheckTimeout)
		defer cancel()
	}
	err = n.call(limited, idempotent, func(ctx context.Context, c *conn, opts ...grpc.CallOption) (err error) {
		a, err = logv1.NewFenceServiceClient(c.ClientConn).CheckFences(ctx, q, opts...)
		return err
	})
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		n.pool.lost(n)
	}
	return a, err
}
