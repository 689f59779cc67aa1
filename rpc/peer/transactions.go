package peer

import (
	"cmp"
	"context"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
)

// TransactFunc answers a call of wpd.peer.v1.TransactionService.
type TransactFunc func(context.Context, *peerv1.TransactRequest) (*peerv1.TransactResponse, error)

// Transact makes a call of a transaction at a node. It uses the connections
// of feeds, so that calls that wait for the bucket delay no other. Errors: those of wal/api, *BrokenError.
func (c *Client) Transact(ctx context.Context, to health.Callee, q *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	out, err := c.outgoing(ctx)
	var x *conn
	if err == nil {
		x, _, err = c.acquire(to, true)
	}
	if err != nil {
		return nil, &BrokenError{Addr: to.Addr, Err: err}
	}
	defer c.release(x, false)
	send := peerv1.TransactionServiceClient.Transact
	if proto.Size(q) > rpc.MessageBytesMax {
		send = transactInPieces
	}
	a, err := send(peerv1.NewTransactionServiceClient(x), out, q, grpc.MaxCallRecvMsgSize(2*rpc.MessageBytesMax))
	if err != nil {
		return nil, cmp.Or(rpc.WithText(fromStatus(err), err), c.broken(ctx, to.Addr, true, err))
	}
	return a, nil
}

// RegisterTransactions returns a function that registers wpd.peer.v1.TransactionService.
func RegisterTransactions(cluster string, serve TransactFunc) func(grpc.ServiceRegistrar) {
	return func(r grpc.ServiceRegistrar) {
		peerv1.RegisterTransactionServiceServer(r, &transactionService{
			peers: service{cluster: cluster}, serve: serve,
			appends: rpc.NewUploadReceiver(CallTimeout), stages: rpc.NewUploadReceiver(CallTimeout),
		})
	}
}

type transactionService struct {
	peerv1.UnimplementedTransactionServiceServer
	peers service // checks the caller
	serve TransactFunc
	// An append waits for its stages, so they must not share their memory.
	appends, stages *rpc.UploadReceiver
}

func (s *transactionService) Transact(ctx context.Context, q *peerv1.TransactRequest) (*peerv1.TransactResponse, error) {
	if err := s.peers.admit(ctx); err != nil {
		return nil, err
	}
	return s.serve(ctx, q)
}
