package blobstore

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/blobstore/link"
	"github.com/wpd-io/wpd/blobstore/storecall"
)

// Link returns the limits of the link to the store. They are nil for a store that is on this machine.
func (b *Bucket) Link() link.Link { return b.link }

// direction returns the limit that an operation's bytes count against; nil if it has none.
func (b *Bucket) direction(o op) *link.Limit {
	switch o {
	case opCreate:
		return b.link.Up
	case opRead:
		return b.link.Down
	}
	return nil
}

// progressStep is how many bytes a request must move to count as making progress.
const progressStep = 16 << 10

// withSilenceTimeout returns a context that ends with a [timeoutError] once its requests have made no progress for so
// long. It passes their progress on to t.
func withSilenceTimeout(ctx context.Context, limit time.Duration, t *link.Transfer) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := time.AfterFunc(limit, func() { cancel(&timeoutError{limit}) })
	var moved atomic.Int64
	progress := storecall.ProgressOf(ctx)
	outer := progress.Moved // of a bucket whose store reads this one
	progress.Arrived = nil  // see readChecked
	progress.Moved = func(bytes int) {
		t.Moved(bytes)
		if outer != nil {
			outer(bytes)
		}
		total := moved.Add(int64(bytes))
		if total/progressStep > (total-int64(bytes))/progressStep && ctx.Err() == nil {
			timer.Reset(limit)
		}
	}
	return storecall.WithProgress(ctx, progress), func() {
		cancel(nil)
		timer.Stop()
	}
}
