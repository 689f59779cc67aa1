package topics

import (
	"fmt"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/txn"
)

// ErrUnknownProducer refuses the first batch that a log sees of a producer if its sequence is
// not 0, because an earlier batch may be on its way. Clients then send their oldest batch, and
// that is accepted. Is api.ErrUnavailable.
var ErrUnknownProducer = fmt.Errorf("%w: the partition does not know this producer: send its oldest batch again", api.ErrUnavailable)

// Batch is one Kafka record batch.
type Batch struct {
	Log fragment.LogID
	// Records has fragment.CodecKafka. Its bytes belong to the service from the call on.
	Records  fragment.Batch
	Producer Producer
	// Join is nil unless the batch belongs to a transaction. Its errors become those of the append.
	Join txn.Join
	// ReadyBytes is as in api.AppendRequest.
	ReadyBytes int
	// GivesUp reports whether the client drops the batch after an error. If it is nil, the client never does.
	GivesUp func(error) bool
	// Refused takes the place of Records if the topic's settings do not admit the batch; nil: they do.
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

// Check returns why no log could take a batch.
func (b Batch) Check() error {
	switch p := b.Producer; {
	case b.Records.Len() == 0 && b.Refused == nil:
		return fmt.Errorf("%w: a batch without records", api.ErrInvalid)
	case p.ID >= 0 && (p.Epoch < 0 || p.Sequence < 0):
		return fmt.Errorf("%w: producer %d has epoch %d and sequence %d, want neither below 0", api.ErrInvalid, p.ID, p.Epoch, p.Sequence)
	}
	return nil
}
