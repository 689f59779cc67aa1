package txncoordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/limits/listenerbudget"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/rpc"
	"github.com/wpd-io/wpd/rpc/wpdpb/logv1"
	"github.com/wpd-io/wpd/rpc/wpdpb/peerv1"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/logcall"
	"github.com/wpd-io/wpd/wal/txn"
)

// appendingBytesMax bounds the calls of AppendAtomic that wait at one node. Each is in memory about four times.
const appendingBytesMax = 8 << 20

// Server is wpd.log.v1.TransactionService. It checks the permissions.
type Server struct {
	logv1.UnimplementedTransactionServiceServer
	s         *Service
	appending *listenerbudget.Pool
	uploads   *rpc.UploadReceiver
}

// Server returns the calls of gRPC clients.
func (s *Service) Server() *Server {
	return &Server{s: s, appending: rpc.NewUploadPool(appendingBytesMax), uploads: rpc.NewUploadReceiver(time.Second)}
}

// AppendAtomic implements logv1.TransactionServiceServer.
func (v *Server) AppendAtomic(ctx context.Context, q *logv1.AppendAtomicRequest) (*logv1.AppendAtomicResponse, error) {
	changed := auth.From(ctx).Changed()
	r, err := v.authorizeAppend(ctx, q)
	if err != nil {
		return nil, err
	}
	if txn.NamesWriter(r) {
		return nil, fmt.Errorf("%w: a part with a generation needs AppendAtomicStream, because an older node would ignore it in AppendAtomic", api.ErrInvalid)
	}
	size, err := txn.CheckAtomic(r)
	if err != nil {
		return nil, err
	}
	if err := chargeWhileAllowed(ctx, changed, r, size); err != nil {
		return nil, err
	}
	if err := allowAgain(ctx, changed, r); err != nil {
		return nil, err
	}
	hold := v.appending.HoldFor(rpc.UploadOwner(auth.From(ctx).Tenant(), q), nil)
	if !hold.TryTake(size) {
		return nil, &api.BusyError{What: "too many bytes of atomic appends at a time", RetryAfter: 100 * time.Millisecond}
	}
	defer hold.Release()
	acks, err := v.appendWhileAllowed(ctx, changed, r)
	return rpc.AtomicAcksTo(acks), err
}

// AppendAtomicStream implements logv1.TransactionServiceServer.
func (v *Server) AppendAtomicStream(stream logv1.TransactionService_AppendAtomicStreamServer) error {
	ctx := stream.Context()
	changed := auth.From(ctx).Changed()
	first, err := stream.Recv()
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	head := first.GetHead()
	if head.GetRequest() == nil {
		return fmt.Errorf("%w: the stream must begin with a head that has the request", api.ErrInvalid)
	}
	// The permissions and the quota come before the request takes memory that all callers share.
	authorized, err := v.authorizeAppend(ctx, head.GetRequest())
	if err != nil {
		return err
	}
	size, err := rpc.UploadSize(first)
	if err != nil {
		return err
	}
	if err := chargeWhileAllowed(ctx, changed, authorized, size.Bytes()); err != nil {
		return err
	}
	q, release, err := v.uploads.Receive(ctx, auth.From(ctx).Tenant(), first, func() (*rpc.UploadPiece, error) {
		if err := allowAgain(ctx, changed, authorized); err != nil {
			return nil, err
		}
		return stream.Recv()
	})
	if err != nil {
		return err
	}
	defer release()
	if err := allowAgain(ctx, changed, authorized); err != nil {
		return err
	}
	r := rpc.AtomicFrom(q)
	for i, p := range authorized.Parts {
		r.Parts[i].Log = p.Log
	}
	acks, err := v.appendWhileAllowed(ctx, changed, r)
	if err != nil {
		return err
	}
	return stream.SendAndClose(&logv1.AppendAtomicStreamResponse{Appended: rpc.AtomicAcksTo(acks)})
}

// allowAgain repeats the checks of authorizeAppend after a wait, if the caller's token has changed.
func allowAgain(ctx context.Context, changed <-chan struct{}, r api.AtomicRequest) error {
	caller := auth.From(ctx)
	select {
	case <-changed:
	default:
		return caller.Valid()
	}
	for _, p := range r.Parts {
		if err := caller.AllowID(ctx, auth.Append, p.Log); err != nil {
			return err
		}
	}
	if strings.HasPrefix(r.ID, txn.AnonymousPrefix) {
		return nil
	}
	return caller.AllowTransaction(r.ID)
}

// authorizeAppend checks the permissions on the id and the logs, and returns the request with the ids of the logs that it names.
func (v *Server) authorizeAppend(ctx context.Context, q *logv1.AppendAtomicRequest) (r api.AtomicRequest, err error) {
	caller := auth.From(ctx)
	r = rpc.AtomicFrom(q)
	if err := txn.Within("logs of an atomic append", len(r.Parts), txn.AtomicLogsMax); err != nil {
		return r, err
	}
	if !strings.HasPrefix(r.ID, txn.AnonymousPrefix) {
		if err := caller.AllowTransaction(r.ID); err != nil {
			return r, err
		}
	}
	for i := range r.Parts {
		name := q.Parts[i].GetLog()
		if name == "" {
			if err := caller.AllowID(ctx, auth.Append, r.Parts[i].Log); err != nil {
				return r, err
			}
			continue
		}
		if err := caller.Allow(auth.Append, name); err != nil {
			return r, err
		}
		r.Parts[i].Log, err = v.findPart(ctx, name, r.Parts[i].Log)
		if err != nil {
			return r, err
		}
	}
	return r, nil
}

// findPart is logcall.Resolve, except that it returns the id of a deleted log. The coordinator refuses that too, but first
// tells a repeat that it was committed, and so is stored in the other logs.
func (v *Server) findPart(ctx context.Context, name string, id fragment.LogID) (fragment.LogID, error) {
	log, err := logcall.Resolve(ctx, v.s.cfg.Router, logcall.Target{Name: name, ID: id})
	if errors.Is(err, api.ErrDeleted) && v.s.shards.Deleted(id) {
		return id, nil
	}
	return log, err
}

// ListTransactions implements logv1.TransactionServiceServer. If a shard waits at a loss, an error follows the
// last page of the others.
func (v *Server) ListTransactions(ctx context.Context, r *logv1.ListTransactionsRequest) (*logv1.ListTransactionsResponse, error) {
	caller := auth.From(ctx)
	page := &logv1.ListTransactionsResponse{More: true, Restricted: !caller.SeesAllTransactions(r.GetPrefix())}
	if log := fragment.LogID(r.GetLogId()); log != 0 {
		if err := caller.AllowID(ctx, auth.Any, log); err != nil {
			return nil, err
		}
	}
	for r = proto.CloneOf(r); page.More && len(page.Transactions) == 0; {
		answers, err := v.s.callAllShards(ctx, callPatience, func() *peerv1.TransactRequest {
			return &peerv1.TransactRequest{Call: &peerv1.TransactRequest_List{List: r}}
		})
		if err != nil {
			return nil, err
		}
		var all []*logv1.Transaction
		var atLoss error
		for _, a := range answers {
			if some := a.GetTransactions(); len(some) == 1 && some[0].GetId() == "" {
				atLoss = fmt.Errorf("%w: the list lacks some ids: %s", api.ErrUnavailable, some[0].GetProblem())
			} else {
				all = append(all, some...)
			}
		}
		if len(all) == 0 && atLoss != nil {
			return nil, atLoss
		}
		slices.SortFunc(all, byID)
		page.More = len(all) > pageMax || atLoss != nil
		if page.More {
			all = all[:min(len(all), pageMax)]
			r.After = all[len(all)-1].Id
		}
		page.Transactions = slices.DeleteFunc(all, func(t *logv1.Transaction) bool { return !caller.SeesTransaction(t.Id) })
	}
	return page, nil
}

// The ids in the error of a read are few, and must not delay it for long.
const (
	openIDsMax  = 5
	openIDsWait = 2 * time.Second
)

// OpenIDs implements txn.OpenIDs. It returns the oldest transactions first.
func (s *Service) OpenIDs(ctx context.Context, log fragment.LogID) (ids []string) {
	ctx, cancel := context.WithTimeout(ctx, openIDsWait)
	defer cancel()
	page, err := (&Server{s: s}).ListTransactions(ctx, &logv1.ListTransactionsRequest{Open: true, LogId: uint64(log)})
	if err != nil {
		return nil // the read's error names the command that lists them
	}
	open := page.GetTransactions()
	slices.SortFunc(open, func(a, b *logv1.Transaction) int { return cmp.Compare(a.GetBeganMicros(), b.GetBeganMicros()) })
	for _, t := range open[:min(len(open), openIDsMax)] {
		ids = append(ids, t.GetId())
	}
	return ids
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
		_, err = v.s.callExistingShard(ctx, ShardOf(r.GetId()), &peerv1.TransactRequest{Id: r.GetId(), Call: &peerv1.TransactRequest_Abort{}})
	}
	return &logv1.AbortTransactionResponse{}, err
}

// PauseCommits implements logv1.TransactionServiceServer.
func (v *Server) PauseCommits(ctx context.Context, r *logv1.PauseCommitsRequest) (*logv1.PauseCommitsResponse, error) {
	progress, err := v.s.PauseCommits(ctx, r.GetPause(), r.GetResume())
	return &logv1.PauseCommitsResponse{Progress: progress}, err
}
