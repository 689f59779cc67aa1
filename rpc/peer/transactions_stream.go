package peer

import (
	"context"
	"errors"
	"fmt"
	"io"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

// transactInPieces makes a call with TransactStream. Only an append or a stage can be so large.
func transactInPieces(c peerv1.TransactionServiceClient, ctx context.Context, q *peerv1.TransactRequest, opts ...grpc.CallOption) (*peerv1.TransactResponse, error) {
	bare := &peerv1.TransactRequest{Shard: q.GetShard(), Id: q.GetId(), Producer: q.GetProducer(), Epoch: q.GetEpoch(), Token: q.GetToken()}
	entries := q.GetAppend()
	if entries != nil {
		bare.Call = &peerv1.TransactRequest_Append{Append: &logv1.AppendAtomicRequest{}}
	} else {
		bare.Call = &peerv1.TransactRequest_Stage{Stage: &logv1.AtomicPart{}}
		entries = &logv1.AppendAtomicRequest{Parts: []*logv1.AtomicPart{q.GetStage()}}
	}
	stream, err := c.TransactStream(ctx, opts...)
	if err != nil {
		return nil, err
	}
	for _, piece := range rpc.SplitUpload(entries) {
		err := stream.Send(&peerv1.TransactStreamRequest{Request: bare, Piece: piece})
		if errors.Is(err, io.EOF) {
			break // CloseAndRecv says why
		} else if err != nil {
			return nil, err
		}
		bare = nil
	}
	a, err := stream.CloseAndRecv()
	return a.GetResponse(), err
}

func (s *transactionService) TransactStream(stream peerv1.TransactionService_TransactStreamServer) error {
	ctx := stream.Context()
	if err := s.peers.admit(ctx); err != nil {
		return err
	}
	first, err := stream.Recv()
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	q := first.GetRequest()
	receiver := s.appends
	if q.GetAppend() == nil {
		receiver = s.stages
		onePart := len(first.GetPiece().GetHead().GetRequest().GetParts()) == 1
		if q.GetStage() == nil || !onePart {
			return fmt.Errorf("%w: the stream must begin with an append, or with the stage of one part", api.ErrInvalid)
		}
	}
	entries, release, err := receiver.Receive(ctx, "", first.GetPiece(), func() (*rpc.UploadPiece, error) {
		m, err := stream.Recv()
		return m.GetPiece(), err
	})
	if err != nil {
		return err
	}
	defer release()
	if q.GetAppend() != nil {
		q.Call = &peerv1.TransactRequest_Append{Append: entries}
	} else {
		q.Call = &peerv1.TransactRequest_Stage{Stage: entries.Parts[0]}
	}
	a, err := s.serve(ctx, q)
	if err != nil {
		return err
	}
	return stream.SendAndClose(&peerv1.TransactStreamResponse{Response: a})
}
