package kafka

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm"
	"github.com/wpd-io/wpd/internal/security/auth"
	"github.com/wpd-io/wpd/internal/service/groups"
	"github.com/wpd-io/wpd/internal/service/txncoordinator"
	"github.com/wpd-io/wpd/wal/topics"
	"github.com/wpd-io/wpd/wal/txn"
)

func (h *transactionHandler) listTransactions(ctx context.Context, r *request, req *kmsg.ListTransactionsRequest) (*kmsg.ListTransactionsResponse, error) {
	lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resp := kmsg.NewPtrListTransactionsResponse()
	states, producers := map[string]bool{}, map[int64]bool{}
	for _, state := range req.StateFilters {
		states[state] = true
		known := slices.Contains(txncoordinator.States, state) || state == "Dead" || state == "PrepareEpochFence"
		if !known {
			resp.UnknownStateFilters = append(resp.UnknownStateFilters, state)
		}
	}
	for _, id := range req.ProducerIDFilters {
		producers[id] = true
	}
	text := cmp.Or(orEmpty(req.TransactionalIDPattern), ".*")
	pattern, err := regexp.Compile("^(?:" + text[:min(len(text), idPatternBytesMax)] + ")$")
	if err = cmp.Or(txn.Within("bytes of a pattern", len(text), idPatternBytesMax), err); err != nil {
		resp.ErrorCode = r.code(refuse(groupCodes[groups.ErrPattern], "%v", err))
		return resp, nil
	}
	all, err := h.transactions.ListHere(lookup)
	if err != nil {
		resp.ErrorCode = r.code(refuse(kerr.CoordinatorLoadInProgress, "%v", err))
	}
	size := 0
	for _, t := range all {
		switch {
		case len(states) > 0 && !states[t.State], len(producers) > 0 && !producers[t.ProducerId]:
		case req.DurationFilterMillis >= 0 && (t.BeganMicros == 0 || time.Since(time.UnixMicro(t.BeganMicros)).Milliseconds() < req.DurationFilterMillis):
		case r.call.SeesTransaction(t.Id) && pattern.MatchString(t.Id):
			size += elementBytes + len(t.Id)
			resp.TransactionStates = append(resp.TransactionStates, kmsg.ListTransactionsResponseTransactionState{TransactionalID: t.Id, ProducerID: t.ProducerId, TransactionState: t.State})
		}
	}
	return resp, takeMemory(ctx, &r.response, size)
}

const idPatternBytesMax = 1024

func (h *transactionHandler) describeTransactions(ctx context.Context, r *request, req *kmsg.DescribeTransactionsRequest) (*kmsg.DescribeTransactionsResponse, error) {
	resp := kmsg.NewPtrDescribeTransactionsResponse()
	resp.TransactionStates = eachGroup(ctx, req.TransactionalIDs, func(id string) string { return id }, func(ctx context.Context, id string) kmsg.DescribeTransactionsResponseTransactionState {
		t, err := h.transactions.Show(ctx, r.call, id)
		out := kmsg.DescribeTransactionsResponseTransactionState{
			ErrorCode: r.txnCode(req, err), TransactionalID: id, State: t.GetState(), TimeoutMillis: int32(t.GetTimeoutMicros() / 1000),
			StartTimestamp: cmp.Or(t.GetBeganMicros()/1000, -1), ProducerID: t.GetProducerId(), ProducerEpoch: int16(t.GetEpoch()),
		}
		byTopic := map[string][]int32{}
		for _, name := range t.GetLogs() {
			log, partition := fsm.SplitPartition(name)
			if topic, ok := topics.NameOf(log); ok {
				byTopic[topic] = append(byTopic[topic], int32(partition))
			}
		}
		for _, topic := range slices.Sorted(maps.Keys(byTopic)) {
			out.Topics = append(out.Topics, kmsg.DescribeTransactionsResponseTransactionStateTopic{Topic: topic, Partitions: byTopic[topic]})
		}
		return out
	})
	return resp, nil
}

// writeTxnMarkers serves an administrator's abort. It aborts the whole transaction, because a marker in one
// partition would tear it.
func (h *transactionHandler) writeTxnMarkers(ctx context.Context, r *request, req *kmsg.WriteTxnMarkersRequest) (*kmsg.WriteTxnMarkersResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	for _, m := range req.Markers {
		out := kmsg.WriteTxnMarkersResponseMarker{ProducerID: m.ProducerID}
		aborted := false
		for _, asked := range m.Topics {
			rt := kmsg.WriteTxnMarkersResponseMarkerTopic{Topic: asked.Topic}
			for _, n := range asked.Partitions {
				err := r.audited("topic", asked.Topic, func(call *auth.Call) error {
					if !call.IsAdmin() || m.Committed {
						return refuse(kerr.ClusterAuthorizationFailed, "only an administrator of the cluster may write a marker, and only to abort")
					}
					log, err := r.partitionsOf(ctx, auth.Admin, asked.Topic)(n)
					if err != nil || aborted {
						return err
					}
					return ofTxnError(kmsg.WriteTxnMarkers, 0, h.transactions.AbortAt(ctx, log, txn.Producer{ID: m.ProducerID, Epoch: m.ProducerEpoch}))
				})
				aborted = aborted || err == nil
				rt.Partitions = append(rt.Partitions, kmsg.WriteTxnMarkersResponseMarkerTopicPartition{Partition: n, ErrorCode: r.code(err)})
			}
			out.Topics = append(out.Topics, rt)
		}
		resp.Markers = append(resp.Markers, out)
	}
	return resp, nil
}

// withTransactions adds the open transactions of a partition to its producers.
func withTransactions(all []kmsg.DescribeProducersResponseTopicPartitionActiveProducer, open []fragment.OpenTxn) []kmsg.DescribeProducersResponseTopicPartitionActiveProducer {
	for _, o := range open {
		i := slices.IndexFunc(all, func(p kmsg.DescribeProducersResponseTopicPartitionActiveProducer) bool {
			return p.ProducerID == o.Producer
		})
		if i < 0 {
			i = len(all)
			all = append(all, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
				ProducerID: o.Producer, ProducerEpoch: int32(o.Epoch), LastSequence: -1, LastTimestamp: int64(o.Time / 1000), CoordinatorEpoch: -1,
			})
		}
		all[i].CurrentTxnStartOffset = int64(o.First) - 1
	}
	return all
}
