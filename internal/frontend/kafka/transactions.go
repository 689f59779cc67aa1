package kafka

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// The first versions that belong to version 2 of KIP-890: a producer announces no participants, and has a
// new epoch for each transaction.
const (
	implicitProduceSince = 12
	implicitOffsetsSince = 5
	raisingEndSince      = 5
)

// readCommitted is the isolation level of a consumer that gets no aborted and no open transactions.
const readCommitted = 1

// fencedSince has the first version that knows PRODUCER_FENCED, of the APIs that do.
var fencedSince = map[kmsg.Key]int16{kmsg.InitProducerID: 4, kmsg.AddPartitionsToTxn: 2, kmsg.AddOffsetsToTxn: 2, kmsg.EndTxn: 2}

// transactionHandler serves the APIs of the transaction coordinator.
type transactionHandler struct {
	transactions *txncoordinator.Service
	groups       *groups.Service // stores the offsets that transactions send
}

func (h *transactionHandler) apis() []*endpoint {
	return []*endpoint{
		handle(0, 5, h.initProducerID),
		handle(0, 5, h.addPartitionsToTxn),
		handle(0, 4, h.addOffsetsToTxn),
		handle(0, 5, h.txnOffsetCommit),
		handle(0, 5, h.endTxn),
		handle(0, 2, h.listTransactions),
		handle(0, 0, h.describeTransactions),
		handle(0, 1, h.writeTxnMarkers),
	}
}

// announceTransactions tells clients that they may use version 2 of KIP-890.
func announceTransactions(resp *kmsg.ApiVersionsResponse) {
	const feature = "transaction.version"
	resp.SupportedFeatures = append(resp.SupportedFeatures, kmsg.ApiVersionsResponseSupportedFeature{Name: feature, MinVersion: 1, MaxVersion: 2})
	resp.FinalizedFeatures = append(resp.FinalizedFeatures, kmsg.ApiVersionsResponseFinalizedFeature{Name: feature, MinVersionLevel: 2, MaxVersionLevel: 2})
	resp.FinalizedFeaturesEpoch = 1
}

// ofTxnError gives an error of the coordinator its code. Clients repeat a call after the codes of all
// errors that leave its outcome open.
func ofTxnError(key kmsg.Key, version int16, err error) error {
	if err == nil || errs.Has[*refusal](err) {
		return err
	}
	code := kerr.CoordinatorNotAvailable
	switch since, atCoordinator := fencedSince[key]; {
	case errors.Is(err, api.ErrNotAllowed): // the one code after which every client stops at once
		code = kerr.TransactionalIDAuthorizationFailed
	case errs.Has[*api.FencedError](err) && atCoordinator && version >= since:
		code = kerr.ProducerFenced
	case errs.Has[*api.FencedError](err):
		code = kerr.InvalidProducerEpoch
	case errors.Is(err, api.ErrUnknownProducer):
		code = kerr.InvalidProducerIDMapping
	case errors.Is(err, txn.ErrState):
		code = kerr.InvalidTxnState
	case errors.Is(err, txncoordinator.ErrTimeout):
		code = kerr.InvalidTransactionTimeout
	case errors.Is(err, api.ErrInvalid):
		code = kerr.InvalidRequest
	case errs.Has[*api.LimitError](err):
		code = kerr.PolicyViolation
	case errors.Is(err, api.ErrNotFound) && key == kmsg.DescribeTransactions:
		code = kerr.TransactionalIDNotFound
	case key == kmsg.Produce:
		code = kerr.NotEnoughReplicas
	case key == kmsg.WriteTxnMarkers:
		code = kerr.NotLeaderForPartition
	case errors.Is(err, api.ErrMoved) && atCoordinator:
		code = kerr.NotCoordinator
	case errs.Has[*api.BusyError](err) && atCoordinator:
		code = kerr.ConcurrentTransactions
	}
	return &refusal{code, err.Error()}
}

func (r *request) txnCode(req kmsg.Request, err error) int16 {
	return r.code(ofTxnError(kmsg.Key(req.Key()), req.GetVersion(), err))
}

// inTransaction calls f if the caller may use the id.
func (r *request) inTransaction(ctx context.Context, id string, producer int64, epoch int16, f func(context.Context, txncoordinator.Caller) error) error {
	if err := r.call.AllowTransaction(id); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	return f(ctx, txncoordinator.Caller{ID: id, Producer: txn.Producer{ID: producer, Epoch: epoch}, Connected: r.conn.opened})
}

// joinWithCodes returns a txn.Join whose errors have their codes, so that they are not taken for the participant's.
func joinWithCodes(transactions *txncoordinator.Service, key kmsg.Key, id string, p txn.Producer, implicit bool) txn.Join {
	return func(ctx context.Context, log fragment.LogID) (txn.Grant, error) {
		g, err := transactions.Join(id, p, implicit)(ctx, log)
		return g, ofTxnError(key, 0, err)
	}
}

// initProducerID stores nothing for a producer without a transactional id.
func (h *transactionHandler) initProducerID(ctx context.Context, r *request, req *kmsg.InitProducerIDRequest) (*kmsg.InitProducerIDResponse, error) {
	resp := kmsg.NewPtrInitProducerIDResponse()
	if req.TransactionalID != nil {
		return h.initTransactions(ctx, r, req), nil
	}
	resp.ProducerID = txncoordinator.NewIdempotentID()
	return resp, nil
}

func (h *transactionHandler) initTransactions(ctx context.Context, r *request, req *kmsg.InitProducerIDRequest) *kmsg.InitProducerIDResponse {
	resp := &kmsg.InitProducerIDResponse{ProducerID: -1, ProducerEpoch: -1}
	resp.ErrorCode = r.txnCode(req, r.inTransaction(ctx, *req.TransactionalID, req.ProducerID, req.ProducerEpoch, func(ctx context.Context, who txncoordinator.Caller) error {
		if (req.ProducerID < 0) != (req.ProducerEpoch < 0) {
			return refuse(kerr.InvalidRequest, "the producer id is %d and its epoch %d; want both or neither", req.ProducerID, req.ProducerEpoch)
		}
		p, err := h.transactions.Init(ctx, who, r.call.Creator(), time.Duration(req.TransactionTimeoutMillis)*time.Millisecond)
		if err == nil {
			resp.ProducerID, resp.ProducerEpoch = p.ID, p.Epoch
		}
		return err
	}))
	return resp
}

// addPartitionsToTxn adds all partitions or none.
func (h *transactionHandler) addPartitionsToTxn(ctx context.Context, r *request, req *kmsg.AddPartitionsToTxnRequest) (*kmsg.AddPartitionsToTxnResponse, error) {
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	if req.Version >= 4 {
		resp.ErrorCode = r.code(refuse(kerr.ClusterAuthorizationFailed, "version %d of AddPartitionsToTxn is for brokers; want at most 3", req.Version))
		return resp, nil
	}
	for _, asked := range req.Topics {
		out := kmsg.AddPartitionsToTxnResponseTopic{Topic: asked.Topic}
		for _, n := range asked.Partitions {
			out.Partitions = append(out.Partitions, kmsg.AddPartitionsToTxnResponseTopicPartition{Partition: n})
		}
		resp.Topics = append(resp.Topics, out)
	}
	code := r.txnCode(req, r.inTransaction(ctx, req.TransactionalID, req.ProducerID, req.ProducerEpoch, func(ctx context.Context, who txncoordinator.Caller) (refused error) {
		var logs []fragment.LogID
		for _, t := range resp.Topics {
			find := r.partitionsOf(ctx, auth.Append, t.Topic)
			for i, p := range t.Partitions {
				log, err := find(p.Partition)
				if err != nil && codeOf(kmsg.AddPartitionsToTxn, err) == kerr.RequestTimedOut {
					return err
				}
				logs = append(logs, log)
				if err != nil {
					t.Partitions[i].ErrorCode = r.code(err)
					refused = refuse(kerr.OperationNotAttempted, "%v", err)
				}
			}
		}
		if refused != nil {
			return refused
		}
		return h.transactions.Add(ctx, who, logs)
	}))
	for _, t := range resp.Topics {
		for i, p := range t.Partitions {
			t.Partitions[i].ErrorCode = cmp.Or(p.ErrorCode, code)
		}
	}
	return resp, nil
}

func (h *transactionHandler) addOffsetsToTxn(ctx context.Context, r *request, req *kmsg.AddOffsetsToTxnRequest) (*kmsg.AddOffsetsToTxnResponse, error) {
	err := r.inTransaction(ctx, req.TransactionalID, req.ProducerID, req.ProducerEpoch, func(ctx context.Context, who txncoordinator.Caller) error {
		return r.inGroup(ctx, req.Group, func(ctx context.Context) error {
			log, err := h.groups.Locate(ctx, req.Group)
			if err != nil {
				return err
			}
			return ofTxnError(kmsg.AddOffsetsToTxn, req.Version, h.transactions.Add(ctx, who, []fragment.LogID{log}))
		})
	})
	return &kmsg.AddOffsetsToTxnResponse{ErrorCode: r.txnCode(req, err)}, nil
}

func (h *transactionHandler) txnOffsetCommit(ctx context.Context, r *request, req *kmsg.TxnOffsetCommitRequest) (*kmsg.TxnOffsetCommitResponse, error) {
	resp := kmsg.NewPtrTxnOffsetCommitResponse()
	for _, asked := range req.Topics {
		resp.Topics = append(resp.Topics, kmsg.TxnOffsetCommitResponseTopic{Topic: asked.Topic, Partitions: make([]kmsg.TxnOffsetCommitResponseTopicPartition, len(asked.Partitions))})
	}
	code := r.txnCode(req, r.inTransaction(ctx, req.TransactionalID, req.ProducerID, req.ProducerEpoch, func(ctx context.Context, who txncoordinator.Caller) error {
		return r.inGroup(ctx, req.Group, func(ctx context.Context) error { return h.stageOffsets(ctx, r, req, who.Producer, resp) })
	}))
	for i, t := range resp.Topics {
		for j, p := range t.Partitions {
			t.Partitions[j].Partition = req.Topics[i].Partitions[j].Partition
			t.Partitions[j].ErrorCode = cmp.Or(p.ErrorCode, code)
		}
	}
	return resp, nil
}

// stageOffsets gives the partitions that it leaves out their codes.
func (h *transactionHandler) stageOffsets(ctx context.Context, r *request, req *kmsg.TxnOffsetCommitRequest, producer txn.Producer, resp *kmsg.TxnOffsetCommitResponse) error {
	var offsets []groups.Offset
	for i, asked := range req.Topics {
		logOf := r.logsOf(ctx, asked.Topic)
		for j, p := range asked.Partitions {
			log, err := logOf(p.Partition)
			if large := groups.CheckMetadata(orEmpty(p.Metadata)); large != nil {
				err = cmp.Or(err, refuse(kerr.OffsetMetadataTooLarge, "%v", large))
			}
			resp.Topics[i].Partitions[j].ErrorCode = r.code(err)
			if err == nil {
				offsets = append(offsets, groups.Offset{Log: log, Next: p.Offset, Metadata: orEmpty(p.Metadata), Epoch: uint32(max(p.LeaderEpoch, -1)) + 1})
			}
		}
	}
	who := groups.Identity{Group: req.Group, Generation: req.Generation, Member: req.MemberID, Instance: orEmpty(req.InstanceID)}
	join := joinWithCodes(h.transactions, kmsg.TxnOffsetCommit, req.TransactionalID, producer, req.Version >= implicitOffsetsSince)
	switch err := h.groups.Stage(ctx, who, r.call.Creator(), producer, join, offsets); {
	case errors.Is(err, groups.ErrStaleEpoch): // producers know only the classic protocol's code
		return groups.ErrGeneration
	case errs.Has[*api.LimitError](err):
		return refuse(kerr.InvalidCommitOffsetSize, "%v", err)
	default:
		return err
	}
}

func (h *transactionHandler) endTxn(ctx context.Context, r *request, req *kmsg.EndTxnRequest) (*kmsg.EndTxnResponse, error) {
	resp := &kmsg.EndTxnResponse{ProducerID: -1, ProducerEpoch: -1}
	err := r.inTransaction(ctx, req.TransactionalID, req.ProducerID, req.ProducerEpoch, func(ctx context.Context, who txncoordinator.Caller) error {
		next, err := h.transactions.End(ctx, who, req.Commit, req.Version >= raisingEndSince)
		if err == nil {
			resp.ProducerID, resp.ProducerEpoch = next.ID, next.Epoch
		}
		return err
	})
	if errors.Is(err, txncoordinator.ErrOldConnection) {
		return nil, err // a client that still means it sends it again on a new connection
	}
	resp.ErrorCode = r.txnCode(req, err)
	return resp, nil
}
