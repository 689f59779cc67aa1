package peer

import (
	"context"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

type pauseFunc = func(context.Context, *peerv1.PauseWritesRequest) (*peerv1.PauseWritesResponse, error)

// PauseWrites makes the call of that name at a node. It waits for no other call.
func (c *Client) PauseWrites(ctx context.Context, to health.Callee, q *peerv1.PauseWritesRequest) (*peerv1.PauseWritesResponse, error) {
	return askOn(ctx, c, to, true, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*peerv1.PauseWritesResponse, error) {
		return peerv1.NewPauseServiceClient(x).PauseWrites(ctx, q, opts...)
	})
}

// RegisterPauses returns a function that registers wpd.peer.v1.PauseService. It is for package node.
func RegisterPauses(cluster string, serve pauseFunc) func(grpc.ServiceRegistrar) {
	return func(r grpc.ServiceRegistrar) {
		peerv1.RegisterPauseServiceServer(r, &pauseService{peers: service{cluster: cluster}, serve: serve})
	}
}

type pauseService struct {
	peerv1.UnimplementedPauseServiceServer
	peers service // checks the caller
	serve pauseFunc
}

func (s *pauseService) PauseWrites(ctx context.Context, q *peerv1.PauseWritesRequest) (*peerv1.PauseWritesResponse, error) {
	if err := s.peers.admit(ctx); err != nil {
		return nil, err
	}
	return s.serve(ctx, q)
}
