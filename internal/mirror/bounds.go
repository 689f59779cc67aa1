package mirror

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/retry"
)

// bounds are the offsets [start, end) of a partition at the source. An open transaction begins at stable.
type bounds struct{ start, stable, end int64 }

// partitionID names a partition.
type partitionID struct {
	topic  string
	number int32
}

// bound is a question of ListOffsets.
type bound struct {
	timestamp int64
	isolation int8
}

var (
	startOffset  = bound{timestamp: -2}
	endOffset    = bound{timestamp: -1}
	stableOffset = bound{timestamp: -1, isolation: 1}
)

func partitionsOf(name string, s sides) []partitionID {
	all := make([]partitionID, len(s.source.Partitions))
	for i := range all {
		all[i] = partitionID{name, int32(i)}
	}
	return all
}

// listBounds asks for the stable offset last. So one below the end means an open transaction, and not growth.
func (m *Mirror) listBounds(ctx context.Context, partitions []partitionID) (map[partitionID]bounds, error) {
	var lists [3]map[partitionID]int64
	for i, b := range []bound{startOffset, endOffset, stableOffset} {
		var err error
		if lists[i], err = m.listOffsets(ctx, partitions, b); err != nil {
			return nil, err
		}
	}
	all := make(map[partitionID]bounds, len(partitions))
	for _, p := range partitions {
		stable := max(lists[0][p], lists[2][p])
		all[p] = bounds{start: lists[0][p], stable: stable, end: max(lists[1][p], stable)}
	}
	return all, nil
}

// listOffsets waits through the election of a leader. The partitions of a topic must be adjacent.
func (m *Mirror) listOffsets(ctx context.Context, partitions []partitionID, b bound) (map[partitionID]int64, error) {
	began := time.Now()
	offsets := make(map[partitionID]int64, len(partitions))
	for n := 0; ; n++ {
		err := m.addOffsets(ctx, offsets, partitions, b)
		if err == nil {
			return offsets, nil
		}
		if !kerr.IsRetriable(err) || time.Since(began) > patience/4 || retry.Sleep(ctx, backoff.Jittered(n)) != nil {
			return nil, &SourceError{fmt.Errorf("list the source's offsets: %w", err)}
		}
	}
}

// addOffsets asks for the partitions that offsets lacks.
func (m *Mirror) addOffsets(ctx context.Context, offsets map[partitionID]int64, partitions []partitionID, b bound) error {
	request := kmsg.NewPtrListOffsetsRequest()
	request.ReplicaID = -1
	request.IsolationLevel = b.isolation
	for _, id := range partitions {
		if _, known := offsets[id]; known {
			continue
		}
		if n := len(request.Topics); n == 0 || request.Topics[n-1].Topic != id.topic {
			request.Topics = append(request.Topics, kmsg.ListOffsetsRequestTopic{Topic: id.topic})
		}
		p := kmsg.NewListOffsetsRequestTopicPartition()
		p.Partition = id.number
		p.Timestamp = b.timestamp
		t := &request.Topics[len(request.Topics)-1]
		t.Partitions = append(t.Partitions, p)
	}
	if len(request.Topics) == 0 {
		return nil
	}
	response, err := request.RequestWith(ctx, m.source)
	if err != nil {
		return err
	}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			if refusal := kerr.ErrorForCode(p.ErrorCode); refusal != nil {
				err = fmt.Errorf("partition %d of %s: %w", p.Partition, t.Topic, refusal)
			} else if p.Offset >= 0 {
				offsets[partitionID{t.Topic, p.Partition}] = p.Offset
			}
		}
	}
	if err == nil && len(offsets) < len(partitions) {
		return errors.New("the answer lacks a partition")
	}
	return err
}
