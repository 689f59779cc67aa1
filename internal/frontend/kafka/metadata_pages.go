package kafka

import (
	"context"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// describeTopicPartitions returns one page of what Metadata would answer, ordered by name.
func (h *metadataHandler) describeTopicPartitions(ctx context.Context, r *request, req *kmsg.DescribeTopicPartitionsRequest) (*kmsg.DescribeTopicPartitionsResponse, error) {
	ask := &kmsg.MetadataRequest{Version: 12, IncludeTopicAuthorizedOperations: true}
	for _, t := range req.Topics {
		ask.Topics = append(ask.Topics, kmsg.MetadataRequestTopic{Topic: &t.Topic})
	}
	all, err := h.metadata(ctx, r, ask)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(all.Topics, func(a, b kmsg.MetadataResponseTopic) int { return strings.Compare(*a.Topic, *b.Topic) })
	resp := &kmsg.DescribeTopicPartitionsResponse{}
	left := max(int(req.ResponsePartitionLimit), 1)
	for _, t := range all.Topics {
		if from := req.Cursor; from != nil && *t.Topic < from.Topic {
			continue
		} else if from != nil && *t.Topic == from.Topic {
			t.Partitions = t.Partitions[min(max(int(from.Partition), 0), len(t.Partitions)):]
		}
		if len(t.Partitions) > left {
			resp.NextCursor = &kmsg.DescribeTopicPartitionsResponseNextCursor{Topic: *t.Topic, Partition: t.Partitions[left].Partition}
			t.Partitions = t.Partitions[:left]
			if left == 0 {
				break
			}
		}
		out := kmsg.DescribeTopicPartitionsResponseTopic{
			ErrorCode: t.ErrorCode, Topic: t.Topic, TopicID: t.TopicID, IsInternal: t.IsInternal, AuthorizedOperations: t.AuthorizedOperations,
		}
		for _, p := range t.Partitions {
			out.Partitions = append(out.Partitions, kmsg.DescribeTopicPartitionsResponseTopicPartition{
				Partition: p.Partition, LeaderID: p.Leader, LeaderEpoch: p.LeaderEpoch, Replicas: p.Replicas, ISR: p.ISR, OfflineReplicas: p.OfflineReplicas,
				EligibleLeaderReplicas: []int32{}, LastKnownELR: []int32{}, // Java's client fails on null
			})
		}
		resp.Topics = append(resp.Topics, out)
		left -= len(t.Partitions)
		if resp.NextCursor != nil {
			break
		}
	}
	return resp, nil
}
