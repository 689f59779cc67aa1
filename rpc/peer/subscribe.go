package peer

import (
	"context"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

type subscribeFunc = func(context.Context, *peerv1.SubscribeRequest) error

// Subscribe makes the call of that name at a node.
func (c *Client) Subscribe(ctx context.Context, to health.Callee, q *peerv1.SubscribeRequest) error {
	_, err := askOn(ctx, c, to, false, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*peerv1.SubscribeResponse, error) {
		return peerv1.NewFeedServiceClient(x).Subscribe(ctx, q, opts...)
	})
	return err
}

// RegisterSubscriptions returns a function that registers wpd.peer.v1.FeedService. It is for package node.
func RegisterSubscriptions(cluster string, serve subscribeFunc) func(grpc.ServiceRegistrar) {
	return func(r grpc.ServiceRegistrar) {
		peerv1.RegisterFeedServiceServer(r, &feedService{peers: service{cluster: cluster}, serve: serve})
	}
}

type feedService struct {
	peerv1.UnimplementedFeedServiceServer
	peers service // checks the caller
	serve subscribeFunc
}

func (s *feedService) Subscribe(ctx context.Context, q *peerv1.SubscribeRequest) (*peerv1.SubscribeResponse, error) {
	return answer(ctx, &s.peers, q, func(ctx context.Context, q *peerv1.SubscribeRequest) (*peerv1.SubscribeResponse, error) {
		return &peerv1.SubscribeResponse{}, s.serve(ctx, q)
	})
}
