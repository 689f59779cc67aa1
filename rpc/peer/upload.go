package peer

import (
	"context"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

type uploadFunc = func(context.Context, *peerv1.UploadChainRequest) (*peerv1.UploadChainResponse, error)

// UploadChain makes the call of that name at a node.
func (c *Client) UploadChain(ctx context.Context, to health.Callee, q *peerv1.UploadChainRequest) error {
	_, err := askOn(ctx, c, to, false, func(ctx context.Context, x *conn, opts ...grpc.CallOption) (*peerv1.UploadChainResponse, error) {
		return peerv1.NewUploadServiceClient(x).UploadChain(ctx, q, opts...)
	})
	return err
}

// RegisterUploads returns a function that registers wpd.peer.v1.UploadService. It is for package node.
func RegisterUploads(cluster string, serve uploadFunc) func(grpc.ServiceRegistrar) {
	return func(r grpc.ServiceRegistrar) {
		peerv1.RegisterUploadServiceServer(r, &uploadService{peers: service{cluster: cluster}, serve: serve})
	}
}

type uploadService struct {
	peerv1.UnimplementedUploadServiceServer
	peers service // checks the caller
	serve uploadFunc
}

func (s *uploadService) UploadChain(ctx context.Context, q *peerv1.UploadChainRequest) (*peerv1.UploadChainResponse, error) {
	return answer(ctx, &s.peers, q, s.serve)
}
