package peer

import (
	"context"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

type carryFunc = func(context.Context, *peerv1.CarryPositionsRequest) (*peerv1.CarryPositionsResponse, error)

// CarryPositions makes the call of that name at a node. It waits for no other call, because one such
// call may depend on another.
func (c *Client) CarryPositions(ctx context.Context, to health.Callee, q *peerv1.CarryPositionsRequest) (*peerv1.CarryPositionsResponse, error) {
	return askOn(ctx, c, to, true, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*peerv1.CarryPositionsResponse, error) {
		return peerv1.NewPositionServiceClient(x).CarryPositions(ctx, q, opts...)
	})
}

// RegisterPositions returns a function that registers wpd.peer.v1.PositionService. It is for package node.
func RegisterPositions(cluster string, serve carryFunc) func(grpc.ServiceRegistrar) {
	return func(r grpc.ServiceRegistrar) {
		peerv1.RegisterPositionServiceServer(r, &positionService{peers: service{cluster: cluster}, serve: serve})
	}
}

type positionService struct {
	peerv1.UnimplementedPositionServiceServer
	peers service // checks the caller
	serve carryFunc
}

func (s *positionService) CarryPositions(ctx context.Context, q *peerv1.CarryPositionsRequest) (*peerv1.CarryPositionsResponse, error) {
	return answer(ctx, &s.peers, q, s.serve)
}
