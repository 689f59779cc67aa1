package topicio

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/wpd-io/wpd"
	"github.com/wpd-io/wpd/internal/base/retry"
	"github.com/wpd-io/wpd/internal/contract/topics"
	"github.com/wpd-io/wpd/internal/entries/records"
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

var producerBackoff = retry.Backoff{Min: 10 * time.Millisecond, Max: time.Second}

// Append stores a result of records.Record.Batch once. It waits through an outage until ctx ends.
// After wpd.ErrUncertain, the Producer must not be used again.
func (p *Producer) Append(ctx context.Context, partition int, batch []byte) (wpd.LSN, error) {
	sequence := p.sequences[partition]
	records.SetProducer(batch, topics.Producer{ID: p.id, Sequence: sequence})
	uncertain := false
	for attempt := 0; ; attempt++ {
		lsn, err := p.to.AppendRecords(ctx, p.topic.Name, p.topic.Partitions[partition].ID(), batch)
		if err == nil {
			p.sequences[partition] = (sequence + 1) & math.MaxInt32
			return lsn, nil
		}
		// A node ends the call of a token that expires, whatever the call has done.
		uncertain = uncertain || errors.Is(err, wpd.ErrUncertain) || errors.Is(err, wpd.ErrUnauthenticated)
		passing := errors.Is(err, wpd.ErrUncertain) || errors.Is(err, wpd.ErrUnavailable)
		if passing && retry.Sleep(ctx, producerBackoff.Jittered(attempt)) == nil {
			continue
		}
		if uncertain && !errors.Is(err, wpd.ErrUncertain) {
			err = fmt.Errorf("%w: %v", wpd.ErrUncertain, err)
		}
		return 0, err
	}
}
