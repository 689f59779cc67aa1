package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/errs/openerr"
	"github.com/wpd-io/wpd/internal/storage/checkpoint"
	"github.com/wpd-io/wpd/internal/storage/metalog"
)

// ErrNoDeployment means that Config.RequireExisting is set, and the bucket holds no deployment. No object was created.
var ErrNoDeployment = openerr.ErrNoDeployment

// openNodeStore is openStore with the checks that keep a node from founding a deployment by mistake.
func (c *Config) openNodeStore(ctx context.Context) (*blobstore.Bucket, func() error, error) {
	absent := c.Store == nil && isAbsentDirectory(c.Bucket) // opening would make it
	switch {
	case absent && c.RequireExisting:
		return nil, nil, fmt.Errorf("%s: %w", blobstore.Redact(c.Bucket), ErrNoDeployment)
	case absent && c.Stateless: // it has no data directory that would remember an earlier start
		return nil, nil, fmt.Errorf("%s: %w", blobstore.Redact(c.Bucket), openerr.ErrNoBucketDirectory)
	case !c.RequireExisting:
		return c.openStore(ctx)
	}
	store, closeStore, err := c.openStore(ctx)
	if err != nil {
		return nil, nil, err
	}
	switch found, err := holdsDeployment(ctx, store); {
	case err != nil:
		return nil, nil, errors.Join(&BucketError{URL: store.URL(), Err: err}, closeStore())
	case !found:
		return nil, nil, errors.Join(fmt.Errorf("%s: %w", store.URL(), ErrNoDeployment), closeStore())
	}
	return store, closeStore, nil
}

// holdsDeployment is also true of a deployment that has lost its cluster.json. The start then reports that loss.
func holdsDeployment(ctx context.Context, b *blobstore.Bucket) (bool, error) {
	if _, _, err := b.ReadRange(ctx, clusterKey, 0, 1); !errors.Is(err, fs.ErrNotExist) {
		return err == nil, err
	}
	for _, prefix := range []string{fragment.ChainsPrefix(), checkpoint.Prefix, metalog.Prefix} {
		for _, err := range b.List(ctx, prefix, "") {
			return err == nil, err
		}
	}
	return false, nil
}
