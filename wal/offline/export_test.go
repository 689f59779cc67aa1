package offline

import (
	"context"

	"github.com/wpd-io/wpd/segment"
)

// OpenByScan is Open without indexes and sums.
func OpenByScan(ctx context.Context, store segment.Store) (*Bucket, error) {
	return openBucket(ctx, store, Options{}, false)
}
