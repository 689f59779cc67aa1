package kafkatest

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/wpd-io/wpd/wal/records/recordtest"
)

// TxnRequests builds the requests of a transactional producer that writes to one topic.
type TxnRequests struct {
	ID, Topic string
	// Implicit is version 2 of KIP-890: no participant is announced, and each transaction has its own epoch.
	Implicit bool

	producer  int64
	epoch     int16
	sequences map[int32]int32
}

func (p *TxnRequests) version(implicitSince int16) int16 {
	if p.Implicit {
		return implicitSince
	}
	return implicitSince - 1
}

// Init starts a new producer.
func (p *TxnRequests) Init(timeout time.Duration) kmsg.Request {
	return &kmsg.InitProducerIDRequest{Version: 4, TransactionalID: &p.ID, TransactionTimeoutMillis: int32(timeout.Milliseconds()), ProducerID: -1, ProducerEpoch: -1}
}

// AddPartitions announces partitions.
func (p *TxnRequests) AddPartitions(partitions ...int32) kmsg.Request {
	return &kmsg.AddPartitionsToTxnRequest{
		Version: 3, TransactionalID: p.ID, ProducerID: p.producer, ProducerEpoch: p.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTopic{{Topic: p.Topic, Partitions: partitions}},
	}
}

// AddGroup announces a group.
func (p *TxnRequests) AddGroup(group string) kmsg.Request {
	return &kmsg.AddOffsetsToTxnRequest{Version: 3, TransactionalID: p.ID, ProducerID: p.producer, ProducerEpoch: p.epoch, Group: group}
}

// Produce has the next record of each of the partitions.
func (p *TxnRequests) Produce(value string, partitions ...int32) *kmsg.ProduceRequest {
	const transactional = 0x10
	req := ProduceRequest(p.Topic, 0)
	req.Version, req.TransactionID = p.version(12), &p.ID
	for _, n := range partitions {
		b := recordtest.Batch(0, recordtest.Record{Time: time.Now().UnixMilli(), Value: []byte(value)})
		b.Attributes = transactional
		b.ProducerID = p.producer
		b.ProducerEpoch = p.epoch
		b.FirstSequence = p.sequences[n]
		p.sequences[n]++
		req.Topics[0].Partitions = append(req.Topics[0].Partitions, kmsg.ProduceRequestTopicPartition{Partition: n, Records: recordtest.Seal(b)})
	}
	return req
}

// Offset puts an offset of a group without members into the transaction.
func (p *TxnRequests) Offset(group string, partition int32, offset int64) kmsg.Request {
	return &kmsg.TxnOffsetCommitRequest{
		Version: p.version(5), TransactionalID: p.ID, ProducerID: p.producer, ProducerEpoch: p.epoch, Group: group, Generation: -1,
		Topics: []kmsg.TxnOffsetCommitRequestTopic{{Topic: p.Topic, Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{{Partition: partition, Offset: offset, LeaderEpoch: -1}}}},
	}
}

// End commits or aborts.
func (p *TxnRequests) End(commit bool) kmsg.Request {
	return &kmsg.EndTxnRequest{Version: p.version(5), TransactionalID: p.ID, ProducerID: p.producer, ProducerEpoch: p.epoch, Commit: commit}
}

// Take returns the error of a response, and adopts the epoch that it gives.
func (p *TxnRequests) Take(resp kmsg.Response) error {
	var code int16
	switch r := resp.(type) {
	case *kmsg.InitProducerIDResponse:
		if code = r.ErrorCode; code == 0 {
			p.producer, p.epoch = r.ProducerID, r.ProducerEpoch
			p.sequences = map[int32]int32{}
		}
	case *kmsg.EndTxnResponse:
		if code = r.ErrorCode; code == 0 && p.Implicit {
			p.producer, p.epoch = r.ProducerID, r.ProducerEpoch
			p.sequences = map[int32]int32{}
		}
	case *kmsg.AddPartitionsToTxnResponse:
		code = r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.AddOffsetsToTxnResponse:
		code = r.ErrorCode
	case *kmsg.TxnOffsetCommitResponse:
		code = r.Topics[0].Partitions[0].ErrorCode
	case *kmsg.OffsetFetchResponse:
		if code = r.ErrorCode; code == 0 {
			code = r.Topics[0].Partitions[0].ErrorCode
		}
	case *kmsg.ProduceResponse:
		for _, out := range r.Topics[0].Partitions {
			if out.ErrorCode != 0 {
				return ErrorOf(out.ErrorCode, out.ErrorMessage)
			}
		}
	default:
		return fmt.Errorf("%w: %T is no part of a transaction", ErrResponse, resp)
	}
	return kerr.ErrorForCode(code)
}
