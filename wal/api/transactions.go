package api

import (
	"context"

	"github.com/wpd-io/wpd/fragment"
)

// Transactions appends to several logs at once.
type Transactions interface {
	// AppendAtomic stores all entries or none, and returns an Ack for each part. The same request may be
	// sent again: it is stored once. After ErrUncertain the entries may be stored. Further errors:
	// *TailError, *SequenceError, ErrStored, *FencedError, *LimitError, ErrDeleted, ErrInvalid.
	AppendAtomic(ctx context.Context, r AtomicRequest) ([]Ack, error)
}

// AtomicRequest is an append to several logs. The cluster remembers the last Sequence that each ID has committed.
type AtomicRequest struct {
	ID       string
	Sequence uint64
	Parts    []AtomicPart // at most one for each log
}

// AtomicPart is the entries of an AtomicRequest for one log.
type AtomicPart struct {
	Log     fragment.LogID
	Entries []fragment.Entry
	IfTail  fragment.LSN // the LSN that the first entry must get; 0: any
	// Generation is that of the log's exclusive writer, from Opened. With 0, an exclusive log refuses the part.
	Generation fragment.Generation
}
