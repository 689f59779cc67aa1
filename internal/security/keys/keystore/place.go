package keystore

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/wpd-io/wpd/blobstore/bucketurl"
	"github.com/wpd-io/wpd/fragment"
)

// CheckOutsideBuckets refuses a directory below that of a bucket or of a backup.
func CheckOutsideBuckets(placeURL string) error {
	for dir := bucketurl.Dir(placeURL); dir != "" && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		_, noCluster := os.Stat(filepath.Join(dir, fragment.ClusterKey))
		if _, noChains := os.Stat(filepath.Join(dir, fragment.ChainsPrefix())); noCluster == nil && noChains == nil {
			return holdsEntries(dir)
		}
	}
	return nil
}

func holdsEntries(place string) error {
	return fmt.Errorf("%w: %s is the bucket of a cluster, or a backup of one; keys need a place of their own", ErrTarget, place)
}

// checkNoBucket refuses a place that holds entries, under whichever URL. Copies of it would defeat erasure.
func (o objects) checkNoBucket(ctx context.Context) error {
	for _, prefix := range []string{fragment.ClusterKey, fragment.ChainsPrefix(), "backup/"} {
		for _, err := range o.bucket.List(ctx, prefix, "") {
			if err != nil {
				return o.failure(ctx, err)
			}
			return holdsEntries(o.bucket.URL())
		}
	}
	return nil
}
