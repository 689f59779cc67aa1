package keystore

import (
	"context"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/base/bucketurl"
	"github.com/wpd-io/wpd/internal/base/localdisk"
)

// Overlap reports whether one of two bucket URLs lies within the other.
func Overlap(a, b string) bool {
	x, errX := url.Parse(a)
	y, errY := url.Parse(b)
	if errX != nil || errY != nil || x.Scheme != y.Scheme || x.Scheme == "mem" {
		return false
	}
	if x.Scheme == "file" {
		return localdisk.Inside(bucketurl.Dir(a), bucketurl.Dir(b)) || localdisk.Inside(bucketurl.Dir(b), bucketurl.Dir(a))
	}
	p, q := x.Query(), y.Query()
	for _, server := range []string{"endpoint", "storage_account"} { // where only one URL has it, the environment may say the same
		if p.Has(server) && q.Has(server) && strings.TrimSuffix(p.Get(server), "/") != strings.TrimSuffix(q.Get(server), "/") {
			return false
		}
	}
	return x.Host == y.Host && (strings.HasPrefix(p.Get("prefix"), q.Get("prefix")) || strings.HasPrefix(q.Get("prefix"), p.Get("prefix")))
}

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
