package topicio

import (
	"context"
	"math"
	"math/rand/v2"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/wal/records"
	"github.com/wpd-io/wpd/wal/retries"
	"github.com/wpd-io/wpd/wal/topics"
)

// RecordAppender is the part of client.Admin that a Producer needs.
type RecordAppender interface {
	AppendRecords(ctx context.Context, topic string, log wpd.LogID, batch []byte) (wpd.LSN, error)
}

// Producer appends records that are too large for a wpd.Writer, as an idempotent Kafka producer.
// Not safe for concurrent use.
type Producer struct {
	to        RecordAppender
	topic     *Topic
	id        int64
	sequences map[int]int32 // the next one, by partition
}

// NewProducer returns a producer with a new id.
func NewProducer(to RecordAppender, t *Topic) *Producer {
	return &Producer{to: to, topic: t, id: rand.Int64(), sequences: make(map[int]int32)}
}

// Append stores a result of records.Record.Batch once. It waits through an outage until ctx ends.
// After wpd.ErrUncertain, the Producer must not be used again.
func (p *Producer) Append(ctx context.Context, partition int, batch []byte) (wpd.LSN, error) {
	sequence := p.sequences[partition]
	records.SetProducer(batch, topics.Producer{ID: p.id, Sequence: sequence})
	var lsn wpd.LSN
	err := retries.AppendRecords.Call(ctx, func() (err error) {
		lsn, err = p.to.AppendRecords(ctx, p.topic.Name, p.topic.Partitions[partition].ID(), batch)
		return err
	})
	if err != nil {
		return 0, err
	}
	p.sequences[partition] = (sequence + 1) & math.MaxInt32
	return lsn, nil
}
