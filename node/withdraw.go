package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/storecall"
	"github.com/wpd-io/wpd/cluster"
	"github.com/wpd-io/wpd/cluster/health"
	"github.com/wpd-io/wpd/cluster/storesensor"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// withdrawEvery is half the default interval of the renewals, whose answers bring the verdicts.
const withdrawEvery = 250 * time.Millisecond

// withdrawWhileSick keeps the front ends' signals current, until ctx ends.
func withdrawWhileSick(ctx context.Context, m *cluster.Member, signals *health.Withdrawal) {
	for retry.Sleep(ctx, withdrawEvery) == nil {
		verdict := cluster.Verdicts(m)[m.Identity()]
		stalled := cluster.Stalled(m)
		if verdict.Probation && stalled == nil {
			verdict.Cause = 0
		}
		signals.Update(verdict.Cause, stalled)
	}
}

// withdrawingBucket is a view of the bucket that gives up a read after health.ReadGrace while the node is sick for lack
// of the bucket. Otherwise a call that needs an index would wait out all retries, although other nodes could answer it.
type withdrawingBucket struct {
	*storesensor.Watched
	signals *health.Withdrawal
}

var errReadGivenUp = fmt.Errorf("%w: %w", blobstore.ErrUnavailable, health.ErrNoBucket)

// ReadRange is [blobstore.Bucket.ReadRange].
func (b withdrawingBucket) ReadRange(ctx context.Context, key string, offset, length int64) ([]byte, int64, error) {
	return b.Read(ctx, storecall.Read{Key: key, Offset: offset, Length: length})
}

// Read is [blobstore.Bucket.Read].
func (b withdrawingBucket) Read(ctx context.Context, r storecall.Read) ([]byte, int64, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer b.signals.LimitRead(ctx, health.ReadGrace, func(error) { cancel(errReadGivenUp) })()
	data, size, err := b.Watched.Read(ctx, r)
	if err != nil && errors.Is(context.Cause(ctx), errReadGivenUp) {
		return nil, 0, errReadGivenUp
	}
	return data, size, err
}
