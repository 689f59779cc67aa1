package memlimit

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/wpd-io/wpd/fragment"
)

// turnMax ends the turn of a reader that stops in the middle of a batch, so that it cannot block
// producers. A node closes its own stalled readers sooner.
const turnMax = 5 * time.Second

var turn = semaphore.NewWeighted(1)

// IsLargeBatch reports whether reading a batch's entries needs a turn.
func IsLargeBatch(b fragment.Batch) bool {
	compressed := b.Codec() == fragment.CodecKafka && b.KafkaCodec() != 0 || b.Sparse() && b.Codec() != fragment.CodecNone
	return compressed && b.RawLen() > fragment.EntryBytesMax
}

// LargeBatchTurn is the right to hold one large batch decompressed: a Kafka batch that decompresses to more than any other
// batch does. One of them can take 64 MiB, so a node's producers and readers take turns. The turn belongs to the process,
// as the memory limit does. The zero value holds nothing. Not safe for concurrent use.
type LargeBatchTurn struct {
	release func()
	expiry  *time.Timer
}

// Take releases what t holds, and waits for the turn.
func (t *LargeBatchTurn) Take(ctx context.Context) error {
	t.Release()
	if turn.Acquire(ctx, 1) != nil {
		return context.Cause(ctx)
	}
	t.release = sync.OnceFunc(func() { turn.Release(1) })
	t.expiry = time.AfterFunc(turnMax, t.release)
	return nil
}

// TakeFor is Take if the batch is large, and otherwise Release.
func (t *LargeBatchTurn) TakeFor(ctx context.Context, b fragment.Batch) error {
	if IsLargeBatch(b) {
		return t.Take(ctx)
	}
	t.Release()
	return nil
}

// Release ends the turn, if t holds it.
func (t *LargeBatchTurn) Release() {
	if t.release != nil {
		t.expiry.Stop()
		t.release()
		*t = LargeBatchTurn{}
	}
}
