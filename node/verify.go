package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/security/keys/keystore"
	"github.com/wpd-io/wpd/wal/api"
	"github.com/wpd-io/wpd/wal/offline"
)

// Verify reads the whole bucket, and returns its report as "wpd verify -o json" prints it. The bucket must hold
// everything that the node's metadata refer to. progress is called periodically. Errors: *api.BusyError,
// api.ErrArchived, and api.ErrUnavailable if the store does not answer.
func (n *Node) Verify(ctx context.Context, progress func(objects, bytes uint64)) ([]byte, error) {
	start := time.Now()
	var o offline.VerifyOptions
	o.Progress = func(p offline.Progress) { progress(p.Objects, p.Bytes) }
	r, err := verifyOwnBucket(ctx, n, o)
	if err != nil {
		return nil, err
	}
	return r.JSON(time.Since(start))
}

// verifyOwnBucket checks a node's bucket against its metadata and its keys.
func verifyOwnBucket(ctx context.Context, n *Node, o offline.VerifyOptions) (*offline.Report, error) {
	ctx, done, err := n.job.begin(ctx, "another verification of the bucket is running")
	if err != nil {
		return nil, err
	}
	defer done()
	o.URL = n.store.URL()
	o.Metadata = n.member.View
	o.Keys = keystore.ForPass(n.keyStore.stored())
	r, err := offline.Verify(ctx, n.store.Background(), o)
	if err != nil {
		return nil, unavailable(ctx, err)
	}
	return r, nil
}

// unavailable returns the error for a job that did not finish.
func unavailable(ctx context.Context, err error) error {
	if cause := context.Cause(ctx); cause != nil {
		return fmt.Errorf("%w: %w", cause, err)
	}
	if errors.Is(err, blobstore.ErrArchived) {
		return fmt.Errorf("%w: %w", api.ErrArchived, err)
	}
	return fmt.Errorf("%w: %w", api.ErrUnavailable, err)
}
