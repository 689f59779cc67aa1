package blobcore

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/internal/storage/blobcore/link"
	"github.com/wpd-io/wpd/internal/storage/blobcore/storecall"
)

// linkHolder lets [link.Of] find a bucket's link, without an exported field.
type linkHolder = link.Holder

// direction returns the limit that an operation's bytes count against; nil if it has none.
func (b *Bucket) direction(o op) *link.Limit {
	switch o {
	case opCreate:
		return link.Of(b).Up
	case opRead:
		return link.Of(b).Down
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
