package topics

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/contract/txn"
	"github.com/wpd-io/wpd/wal/api"
)

// BatchBytesMax bounds the sum of Batch.Batches, which must fit into one fragment. A batch with
// fragment.CodecKafka comes alone, and has its own limit.
const BatchBytesMax = fragment.BatchBytesMax

// ErrUnknownProducer refuses the first batch that a log sees of a producer if its sequence is
// not 0, because an earlier batch may be on its way. Clients then send their oldest batch, and
// that is accepted. Is api.ErrUnavailable.
var ErrUnknownProducer = fmt.Errorf("%w: the partition does not know this producer: send its oldest batch again", api.ErrUnavailable)

// Batch is one Kafka record batch.
type Batch struct {
	Log fragment.LogID
	// Batches hold its records, one entry each. Their BatchMeta has only Codec and KafkaCodec.
	// If Service.StoresAsSent, there may be one with fragment.CodecKafka instead. Their bytes belong to the service from the call on.
	Batches  []fragment.Batch
	Producer Producer
	// Join is nil unless the batch belongs to a transaction. Its errors become those of the append.
	Join txn.Join
	// ReadyBytes is as in api.AppendRequest.
	ReadyBytes int
	// GivesUp reports whether the client drops the batch after an error. If it is nil, the client never does.
	GivesUp func(error) bool
	// Refused takes the place of Batches if the topic's settings do not admit the batch; nil: they do.
	Refused *Refused
}

// Refused stands for an idempotent producer's batch that must not be stored. The settings may have changed since an
// earlier attempt was stored, and only the log's writer can tell. It answers such a retry with the original's offsets.
type Refused struct {
	Records int
	Err     error // for any other batch
}

// Producer is the producer of a batch, as on the wire. A negative ID means that it is not
// idempotent.
type Producer struct {
	ID       int64
	Epoch    int16
	Sequence int32 // of the first record
}

// Size returns the bytes of a batch, or why no log could take it.
func (b Batch) Size() (size int, _ error) {
	for _, x := range b.Batches {
		if x.Len() == 0 || x.Producer() != 0 {
			return 0, fmt.Errorf("%w: a part of the batch has no entries, or has a producer of its own", api.ErrInvalid)
		}
		size += x.Len()
	}
	switch p := b.Producer; {
	case size == 0 && b.Refused == nil:
		return 0, fmt.Errorf("%w: a batch without records", api.ErrInvalid)
	case size > BatchBytesMax && (len(b.Batches) > 1 || b.Batches[0].Codec() != fragment.CodecKafka):
		return 0, &api.LimitError{What: "batch bytes", Limit: BatchBytesMax, Value: uint64(size)}
	case p.ID >= 0 && (p.Epoch < 0 || p.Sequence < 0):
		return 0, fmt.Errorf("%w: producer %d has epoch %d and sequence %d, want neither below 0", api.ErrInvalid, p.ID, p.Epoch, p.Sequence)
	}
	return size, nil
}
