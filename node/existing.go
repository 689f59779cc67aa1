package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/cluster/metalog"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/fsm/checkpoint"
	"github.com/wpd-io/wpd/internal/maintenance/backup/emptytarget"
)

// openNodeStore is openStore with the checks that keep a node from founding a deployment by mistake.
func (c *Config) openNodeStore(ctx context.Context) (*blobstore.Bucket, func() error, error) {
	if c.Stateless && c.Store == nil && !c.RequireExisting {
		if err := c.checkMounted(c.Bucket, clusterKey); err != nil {
			return nil, nil, fmt.Errorf("%s holds no deployment, and the node founds none there: %w", blobstore.Redact(c.Bucket), err)
		}
	}
	absent := c.Store == nil && isAbsentDirectory(c.Bucket) // opening would make it
	switch {
	case absent && c.RequireExisting:
		return nil, nil, fmt.Errorf("%s: %w", blobstore.Redact(c.Bucket), ErrNoDeployment)
	case absent && c.Stateless: // it has no data directory that would remember an earlier start
		return nil, nil, fmt.Errorf("%s: %w", blobstore.Redact(c.Bucket), ErrNoBucketDirectory)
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

// checkMounted refuses a directory on a volume that is known to be unmounted, unless it has the object with this key.
// A bare mount point looks like an empty bucket.
func (c *Config) checkMounted(url, key string) error {
	dir := bucketurl.Dir(url)
	if dir == "" {
		return nil
	}
	if _, err := os.Stat(filepath.Join(dir, key)); !errors.Is(err, fs.ErrNotExist) {
		return nil // opening the bucket reports any other error
	}
	return emptytarget.Run{URL: url, Logger: cmp.Or(c.Logger, noLogger)}.CheckVolume()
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
