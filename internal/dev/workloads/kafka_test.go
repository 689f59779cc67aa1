package workloads

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/internal/frontend/kafka/kafkatest"
	"github.com/wpd-io/wpd/wal/records/recordtest"
)

const (
	topic = "jobs"
	group = "workers"
)

// kafkaClient finds the brokers for the queue's requests. franz-go cannot do that here, because its locks would stop a
// bubble's clock.
type kafkaClient struct{ brokers *kafkatest.Cluster }

// retryKafka repeats f while it returns an error that Kafka's clients retry.
func retryKafka(ctx context.Context, f func() error) error {
	for {
		err := f()
		if !kerr.IsRetriable(err) {
			return err
		}
		select {
		case <-ctx.Done():
			return errors.Join(err, context.Cause(ctx))
		case <-time.After(100 * time.Millisecond):
		}
	}
}

func ask[R kmsg.Response](conn *kafkatest.Conn, request kmsg.Request) (R, error) {
	response, err := conn.Do(request)
	if err != nil {
		var none R
		return none, fmt.Errorf("%s: %w", kmsg.NameForKey(request.Key()), err)
	}
	return response.(R), nil
}

// askAny sends one request to the first broker, on a connection of its own.
func askAny[R kmsg.Response](k kafkaClient, request kmsg.Request) (R, error) {
	conn, err := k.brokers.Connect(0)
	if err != nil {
		var none R
		return none, err
	}
	defer hangUp(conn)
	return ask[R](conn, request)
}

func hangUp(conn *kafkatest.Conn) {
	if conn != nil {
		_ = conn.Close() // every request has had its response or its error
	}
}

func address(host string, port int32) string { return net.JoinHostPort(host, strconv.Itoa(int(port))) }

// leaders returns the partitions that each broker leads, by its address.
func (k kafkaClient) leaders() (map[string][]int32, error) {
	request := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new(topic)}}}
	response, err := askAny[*kmsg.MetadataResponse](k, request)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(response.Topics[0].ErrorCode); err != nil {
		return nil, err
	}
	addrs := make(map[int32]string)
	for _, b := range response.Brokers {
		addrs[b.NodeID] = address(b.Host, b.Port)
	}
	leaders := make(map[string][]int32)
	for _, p := range response.Topics[0].Partitions {
		addr, known := addrs[p.Leader]
		if !known {
			return nil, kerr.LeaderNotAvailable
		}
		leaders[addr] = append(leaders[addr], p.Partition)
	}
	return leaders, nil
}

func (k kafkaClient) connectToLeader(partition int32) (*kafkatest.Conn, error) {
	leaders, err := k.leaders()
	if err != nil {
		return nil, err
	}
	for addr, led := range leaders {
		if slices.Contains(led, partition) {
			return k.brokers.ConnectAt(addr)
		}
	}
	return nil, fmt.Errorf("the metadata have no partition %d", partition)
}

func (k kafkaClient) connectToCoordinator() (*kafkatest.Conn, error) {
	response, err := askAny[*kmsg.FindCoordinatorResponse](k, &kmsg.FindCoordinatorRequest{Version: 3, CoordinatorKey: group})
	if err != nil {
		return nil, err
	}
	if err := kafkatest.ErrorOf(response.ErrorCode, response.ErrorMessage); err != nil {
		return nil, err
	}
	return k.brokers.ConnectAt(address(response.Host, response.Port))
}

type producerID struct {
	id    int64
	epoch int16
}

func (k kafkaClient) newProducer() (producerID, error) {
	response, err := askAny[*kmsg.InitProducerIDResponse](k, &kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1})
	if err != nil {
		return producerID{}, err
	}
	return producerID{response.ProducerID, response.ProducerEpoch}, kerr.ErrorForCode(response.ErrorCode)
}

// produceAt sends one batch, which must get the given offset. The partition has no other producer, so the offset is also
// the sequence number.
func produceAt(leader *kafkatest.Conn, producer producerID, partition int32, offset int64, records []recordtest.Record) error {
	batch := recordtest.Batch(0, records...)
	batch.ProducerID = producer.id
	batch.ProducerEpoch = producer.epoch
	batch.FirstSequence = int32(offset)
	response, err := ask[*kmsg.ProduceResponse](leader, kafkatest.ProduceRequest(topic, partition, recordtest.Seal(batch)))
	if err != nil {
		return err
	}
	result := response.Topics[0].Partitions[0]
	if err := kafkatest.ErrorOf(result.ErrorCode, result.ErrorMessage); err != nil {
		return err
	}
	if result.BaseOffset != offset {
		return fmt.Errorf("a batch got offset %d, want %d", result.BaseOffset, offset)
	}
	return nil
}

// fetch has the default sizes and the default wait of Kafka's consumers.
func fetch(leader *kafkatest.Conn, of []int32, next offsets) (records [partitions][]recordtest.Record, err error) {
	request := kafkatest.FetchRequest(topic, 0, next[:]...)
	request.MaxWaitMillis = 500
	request.Topics[0].Partitions = slices.DeleteFunc(request.Topics[0].Partitions, func(p kmsg.FetchRequestTopicPartition) bool {
		return !slices.Contains(of, p.Partition)
	})
	response, err := ask[*kmsg.FetchResponse](leader, request)
	if err != nil {
		return records, err
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return records, err
	}
	for _, p := range response.Topics[0].Partitions {
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return records, err
		}
		if records[p.Partition], _, err = recordtest.Decode(p.RecordBatches); err != nil {
			return records, err
		}
	}
	return records, nil
}

// fetchOffsets returns 0 for a partition without a commit.
func fetchOffsets(coordinator *kafkatest.Conn, of []int32) (next offsets, err error) {
	request := &kmsg.OffsetFetchRequest{Version: 7, Group: group, Topics: []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: of}}}
	response, err := ask[*kmsg.OffsetFetchResponse](coordinator, request)
	if err != nil {
		return next, err
	}
	if err := kerr.ErrorForCode(response.ErrorCode); err != nil {
		return next, err
	}
	for _, p := range response.Topics[0].Partitions {
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return next, err
		}
		next[p.Partition] = max(0, p.Offset)
	}
	return next, nil
}

// commitOffsets commits as a consumer that assigns its partitions itself, so no rebalance is part of a catch-up.
func commitOffsets(coordinator *kafkatest.Conn, of []int32, next offsets) error {
	commits := kmsg.OffsetCommitRequestTopic{Topic: topic}
	for _, p := range of {
		commits.Partitions = append(commits.Partitions, kmsg.OffsetCommitRequestTopicPartition{Partition: p, Offset: next[p], LeaderEpoch: -1})
	}
	request := &kmsg.OffsetCommitRequest{Version: 8, Group: group, Generation: -1, Topics: []kmsg.OffsetCommitRequestTopic{commits}}
	response, err := ask[*kmsg.OffsetCommitResponse](coordinator, request)
	if err != nil {
		return err
	}
	for _, p := range response.Topics[0].Partitions {
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return err
		}
	}
	return nil
}
