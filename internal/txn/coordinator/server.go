package coordinator

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/auth"
	"github.com/wpd-io/wpd/internal/txn"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
)

// appendingBytesMax bounds the atomic appends that wait at one node. Each is in memory about four times.
const appendingBytesMax = 8 << 20

// Server is wpd.log.v1.TransactionService. It checks the permissions.
type Server struct {
	logv1.UnimplementedTransactionServiceServer
	s         *Service
	appending *semaphore.Weighted
}

// Server returns the calls of gRPC clients.
func (s *Service) Server() *Server {
	return &Server{s: s, appending: semaphore.NewWeighted(appendingBytesMax)}
}

// AppendAtomic implements logv1.TransactionServiceServer.
func (v *Server) AppendAtomic(ctx context.Context, q *logv1.AppendAtomicRequest) (_ *logv1.AppendAtomicResponse, err error) {
	caller, r := auth.From(ctx), rpc.AtomicFrom(q)
	if err = txn.Within("logs of an atomic append", len(r.Parts), txn.AtomicLogsMax); err == nil && !strings.HasPrefix(r.ID, txn.AnonymousPrefix) {
		err = caller.AllowTransaction(r.ID)
	}
	for i := 0; i < len(r.Parts) && err == nil; i++ {
		if name := q.Parts[i].GetLog(); name == "" {
			err = caller.AllowID(ctx, auth.Append, r.Parts[i].Log)
		} else if err = caller.Allow(auth.Append, name); err == nil {
			r.Parts[i].Log, err = v.s.cfg.Router.Lookup(ctx, name)
		}
	}
	size, invalid := txn.CheckAtomic(r)
	if err = cmp.Or(err, invalid); err == nil {
		err = caller.Charge(ctx, size)
	}
	if err != nil {
		return nil, err
	}
	if !v.appending.TryAcquire(int64(size)) {
		return nil, &api.BusyError{What: "too many bytes of atomic appends at a time", RetryAfter: 100 * time.Millisecond}
	}
	defer v.appending.Release(int64(size))
	acks, err := v.s.AppendAtomic(ctx, r)
	return rpc.AtomicAcksTo(acks), err
}

// ListTransactions implements logv1.TransactionServiceServer.
func (v *Server) ListTransactions(ctx context.Context, r *logv1.ListTransactionsRequest) (*logv1.ListTransactionsResponse, error) {
	caller, page := auth.From(ctx), &logv1.ListTransactionsResponse{More: true}
	if log := fragment.LogID(r.GetLogId()); log != 0 {
		if err := caller.AllowID(ctx, auth.Any, log); err != nil {
			return nil, err
		}
	}
	for r = proto.CloneOf(r); page.More && len(page.Transactions) == 0; {
		answers, err := v.s.atAllShards(ctx, callPatience, func() *peerv1.TransactRequest {
			return &peerv1.TransactRequest{Call: &peerv1.TransactRequest_List{List: r}}
		})
		if err != nil {
			return nil, err
		}
		var all []*logv1.Transaction
		for _, a := range answers {
			all = append(all, a.GetTransactions()...)
		}
		slices.SortFunc(all, byID)
		if page.More = len(all) > pageMax; page.More {
			all, r.After = all[:pageMax], all[pageMax-1].Id
		}
		page.Transactions = slices.DeleteFunc(all, func(t *logv1.Transaction) bool { return !caller.SeesTransaction(t.Id) })
	}
	return page, nil
}

// GetTransaction implements logv1.TransactionServiceServer.
func (v *Server) GetTransaction(ctx context.Context, r *logv1.GetTransactionRequest) (*logv1.GetTransactionResponse, error) {
	t, err := v.s.Show(ctx, auth.From(ctx), r.GetId())
	return &logv1.GetTransactionResponse{Transaction: t}, err
}

// AbortTransaction implements logv1.TransactionServiceServer.
func (v *Server) AbortTransaction(ctx context.Context, r *logv1.AbortTransactionRequest) (*logv1.AbortTransactionResponse, error) {
	auth.From(ctx).Audit("transaction", r.GetId())
	err := cmp.Or(txn.CheckID(r.GetId()), auth.From(ctx).AllowTransaction(r.GetId()))
	if err == nil {
		_, err = v.s.about(ctx, ShardOf(r.GetId()), &peerv1.TransactRequest{Id: r.GetId(), Call: &peerv1.TransactRequest_Abort{}})
	}
	return &logv1.AbortTransactionResponse{}, err
}

// PauseCommits implements logv1.TransactionServiceServer.
func (v *Server) PauseCommits(ctx context.Context, r *logv1.PauseCommitsRequest) (*logv1.PauseCommitsResponse, error) {
	progress, err := v.s.PauseCommits(ctx, r.GetPause(), r.GetResume())
	return &logv1.PauseCommitsResponse{Progress: progress}, err
}
