package blobcore

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/storage/blobcore/link"
	"github.com/wpd-io/wpd/internal/storage/blobcore/storecall"
)

// LinkOf returns the limits on the bytes in flight of a [Bucket], or of a type that embeds one. Any other store has none.
func LinkOf(store any) link.Link {
	if b, ok := store.(interface{ sharedLink() link.Link }); ok {
		return b.sharedLink()
	}
	return link.Link{}
}

func (b *Bucket) sharedLink() link.Link { return b.link }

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
	watched := storecall.WithProgress(ctx, func(bytes int) {
		t.Moved(bytes)
		total := moved.Add(int64(bytes))
		if total/progressStep > (total-int64(bytes))/progressStep && ctx.Err() == nil {
			timer.Reset(limit)
		}
	})
	return watched, func() {
		cancel(nil)
		timer.Stop()
	}
}
