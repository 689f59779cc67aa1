package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"

	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

func transactionsOf(c *conn) logv1.TransactionServiceClient {
	return logv1.NewTransactionServiceClient(c.ClientConn)
}

// AppendAtomic implements logservice.Transactions. Like a broken read, it goes on at any node for up to two minutes.
func (s *Service) AppendAtomic(ctx context.Context, r api.AtomicRequest) ([]api.Ack, error) {
	size, err := txn.CheckAtomic(r)
	if err != nil {
		return nil, err
	}
	send := logv1.TransactionServiceClient.AppendAtomic
	if !txn.Plain(r, size) {
		send = streamAtomic
	}
	var a *logv1.AppendAtomicResponse
	q, doubt := rpc.AtomicTo(r), false
	err = s.pool.resume(ctx, &pauses{}, time.Now().Add(resumeWait), func(ctx context.Context, n *node) error {
		var sent error
		err := n.call(ctx, deduplicated, func(ctx context.Context, c *conn, opts ...grpc.CallOption) error {
			a, sent = send(transactionsOf(c), ctx, q, opts...)
			return sent
		})
		if err = rpc.WithText(err, sent); errors.Is(err, api.ErrUncertain) {
			doubt, err = true, fmt.Errorf("%w: %v", api.ErrUnavailable, err)
		}
		return err
	})
	if doubt {
		err = txn.AfterDoubt(err)
	}
	return rpc.AtomicAcksFrom(a), err
}

// streamAtomic makes an atomic append with AppendAtomicStream.
func streamAtomic(c logv1.TransactionServiceClient, ctx context.Context, q *logv1.AppendAtomicRequest, opts ...grpc.CallOption) (*logv1.AppendAtomicResponse, error) {
	stream, err := c.AppendAtomicStream(ctx, opts...)
	if err != nil {
		return nil, err
	}
	for _, piece := range rpc.SplitUpload(q) {
		err := stream.Send(piece)
		if errors.Is(err, io.EOF) {
			break // CloseAndRecv says why
		} else if err != nil {
			return nil, err
		}
	}
	a, err := stream.CloseAndRecv()
	return a.GetAppended(), err
}

// ListTransactions returns one page of transactional ids.
func (a *Admin) ListTransactions(ctx context.Context, r *logv1.ListTransactionsRequest) (*logv1.ListTransactionsResponse, error) {
	return ask(ctx, poolOf(a.pool), idempotent, r, transactionsOf, logv1.TransactionServiceClient.ListTransactions)
}

// Transaction describes a transactional id. Errors: ErrNotFound, ErrInvalid.
func (a *Admin) Transaction(ctx context.Context, id string) (*logv1.Transaction, error) {
	answer, err := ask(ctx, poolOf(a.pool), idempotent, &logv1.GetTransactionRequest{Id: sendable(id)}, transactionsOf, logv1.TransactionServiceClient.GetTransaction)
	return answer.GetTransaction(), err
}

// AbortTransaction aborts the open transaction of an id. Errors: ErrForbidden (none is open), ErrNotFound, ErrInvalid.
func (a *Admin) AbortTransaction(ctx context.Context, id string) error {
	_, err := ask(ctx, poolOf(a.pool), nonIdempotent, &logv1.AbortTransactionRequest{Id: sendable(id)}, transactionsOf, logv1.TransactionServiceClient.AbortTransaction)
	return err
}

// PauseCommits is the call of that name. It is for node.Backup.
func (a *Admin) PauseCommits(ctx context.Context, id uint64, resume bool) ([]uint64, error) {
	answer, err := ask(ctx, poolOf(a.pool), overwriting, &logv1.PauseCommitsRequest{Pause: id, Resume: resume}, transactionsOf, logv1.TransactionServiceClient.PauseCommits)
	return answer.GetProgress(), err
}
