package kafka

import (
	"context"
	"math"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/security/auth"
)

// partitionsOf looks a topic up once. The result returns a partition's log, or the topic's error.
func (r *request) partitionsOf(ctx context.Context, need auth.Permission, topic string) func(int32) (fragment.LogID, error) {
	t, refused := r.topic(ctx, need, topic)
	return func(n int32) (fragment.LogID, error) {
		if refused != nil {
			return 0, refused
		}
		p, err := partitionOf(t, n)
		return p.Log, err
	}
}

func (h *adminHandler) describeProducers(ctx context.Context, r *request, req *kmsg.DescribeProducersRequest) (*kmsg.DescribeProducersResponse, error) {
	lookup, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	resp, total := kmsg.NewPtrDescribeProducersResponse(), 0
	for _, asked := range req.Topics {
		out := kmsg.DescribeProducersResponseTopic{Topic: asked.Topic}
		find := r.partitionsOf(lookup, auth.Read, asked.Topic)
		for _, n := range asked.Partitions {
			var producers []*fragment.KafkaProducer
			log, err := find(n)
			if total >= elementsMax {
				err = refuse(kerr.InvalidRequest, "the response has %d producers already; ask for fewer partitions", total)
			} else if err == nil {
				producers, err = h.topics.Producers(lookup, log)
			}
			var open []fragment.OpenTxn
			if err == nil {
				open, err = h.transactions.Open(lookup, log)
			}
			total += len(producers) + len(open)
			if err := takeMemory(ctx, &r.response, len(producers)*elementBytes); err != nil {
				return nil, err
			}
			rp := kmsg.DescribeProducersResponseTopicPartition{Partition: n}
			rp.ErrorCode, rp.ErrorMessage = r.explain(err)
			for _, p := range producers {
				last := p.Last()
				rp.ActiveProducers = append(rp.ActiveProducers, kmsg.DescribeProducersResponseTopicPartitionActiveProducer{
					ProducerID: p.ID, ProducerEpoch: int32(p.Epoch), LastSequence: (last.Sequence + int32(last.Count) - 1) & math.MaxInt32,
					LastTimestamp: int64(last.Time / 1000), CoordinatorEpoch: -1, CurrentTxnStartOffset: -1,
				})
			}
			rp.ActiveProducers = withTransactions(rp.ActiveProducers, open)
			out.Partitions = append(out.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, out)
	}
	return resp, nil
}
