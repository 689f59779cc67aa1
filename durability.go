package wpd

import (
	"context"
	"fmt"

	"github.com/wpd-io/wpd/wal/api"
)

// Durability says when a log's appends are acknowledged, and what an Ack rests on:
// [DurabilityBucket] or [DurabilityJournal].
//
// Its definition:
//
//	type Durability uint8
//
//	func (d Durability) String() string
type Durability = api.Durability

const (
	// DurabilityBucket acknowledges an entry once it is in the bucket. It is the default.
	DurabilityBucket = api.DurabilityBucket
	// DurabilityJournal acknowledges an entry once it is synced on the disks of two of three
	// nodes, or of a single node that is configured so. The entry reaches the bucket about a
	// second later. See docs/use/guarantees.md for what each level survives.
	DurabilityJournal = api.DurabilityJournal
)

// ParseDurability returns the durability of a name: bucket or journal. Errors: ErrInvalid.
func ParseDurability(name string) (Durability, error) { return api.ParseDurability(name) }

// WaitUploaded waits until the entry at an LSN, and all before it, are in the bucket. It
// starts their upload at once, which costs a request to the bucket. If the entry is not
// appended yet, it waits for that too. Errors: *DataLossError (the entry is lost), ErrInvalid
// (LSN 0), ErrDeleted; ErrUnavailable or *BeyondTailError when ctx ends.
func (l *Log) WaitUploaded(ctx context.Context, lsn LSN) error {
	if err := l.client.check(); err != nil {
		return err
	}
	if lsn == 0 {
		return fmt.Errorf("%w: LSN 0: the first is 1", ErrInvalid)
	}
	_, err := l.awaitTail(ctx, api.Level{AtLeast: lsn, Uploaded: true})
	return err
}

// Durability says what the entry's acknowledgement rests on, once Wait has returned without an error.
func (p *Pending) Durability() Durability {
	select {
	case <-p.batch.done:
		return p.batch.ack.Durability
	default:
		return DurabilityBucket
	}
}
