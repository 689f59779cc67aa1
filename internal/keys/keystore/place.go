package keystore

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/fragment"
	"github.com/wpd-io/wpd/internal/disk/paths"
	"github.com/wpd-io/wpd/internal/keys"
)

// Overlap reports whether one of two bucket URLs lies within the other.
func Overlap(a, b string) bool {
	x, errX := url.Parse(a)
	y, errY := url.Parse(b)
	if errX != nil || errY != nil || x.Scheme != y.Scheme || x.Scheme == "mem" {
		return false
	}
	if x.Scheme == "file" {
		return paths.Inside(Dir(a), Dir(b)) || paths.Inside(Dir(b), Dir(a))
	}
	p, q := x.Query(), y.Query()
	for _, server := range []string{"endpoint", "storage_account"} { // where only one URL has it, the environment may say the same
		if p.Has(server) && q.Has(server) && strings.TrimSuffix(p.Get(server), "/") != strings.TrimSuffix(q.Get(server), "/") {
			return false
		}
	}
	return x.Host == y.Host && (strings.HasPrefix(p.Get("prefix"), q.Get("prefix")) || strings.HasPrefix(q.Get("prefix"), p.Get("prefix")))
}

// Dir returns the directory of a file:// URL, and "" for any other.
func Dir(bucketURL string) string {
	u, err := url.Parse(bucketURL)
	if err != nil || u.Scheme != "file" {
		return ""
	}
	return filepath.Join(filepath.FromSlash(u.Path), filepath.FromSlash(u.Query().Get("prefix")))
}

// checkNoBucket refuses a place that holds entries, under whichever URL. Copies of it would defeat erasure.
func (o objects) checkNoBucket(ctx context.Context) error {
	for _, prefix := range []string{fragment.ClusterKey, fragment.ChainsPrefix(), "backup/"} {
		for _, err := range o.bucket.List(ctx, prefix, "") {
			if err != nil {
				return o.failure(ctx, err)
			}
			return fmt.Errorf("%w: %s is the bucket of a cluster, or a backup of one; keys need a place of their own", ErrTarget, o.bucket.URL())
		}
	}
	return nil
}

// ErrOtherStore: the cluster keeps its keys in another key store. It is keys.ErrMissing too.
var ErrOtherStore = fmt.Errorf("%w: wrong key store", keys.ErrMissing)

// CheckBound returns ErrOtherStore if Bind has tied the cluster's bucket to another key store
// than the one in place. It reports whether the bucket is tied to any.
func CheckBound(ctx context.Context, bucket, place *blobstore.Bucket) (bound bool, _ error) {
	want, err := objects{bucket}.clusterKey(ctx)
	if err != nil {
		return false, fmt.Errorf("find out which key store the bucket belongs to: %s", strings.TrimPrefix(err.Error(), keys.ErrUnreachable.Error()+": "))
	}
	if want.IsZero() {
		return false, nil
	}
	have, err := objects{place}.clusterKey(ctx)
	if err == nil && have != want {
		err = otherStore(place, want, have)
	}
	return true, err
}

func otherStore(place *blobstore.Bucket, want, have keys.ID) error {
	holds := "holds " + have.String()
	if have.IsZero() {
		holds = "holds none"
	}
	return fmt.Errorf("%w: the cluster uses the key store %s, but %s %s. All nodes need the same key store, which wpd key backup can move or restore. "+
		"To give up all encrypted logs instead, delete %s from the bucket", ErrOtherStore, want, place.URL(), holds, rootKey)
}

// Bind records in the cluster's bucket which key store it uses. So a node with a mistyped URL, or
// with a directory that the others cannot see, fails before it stores a key there.
func (s *Store) Bind(ctx context.Context, bucket *blobstore.Bucket) error {
	err := objects{bucket}.create(ctx, rootKey, encode(root{version, s.ID()}))
	if errors.Is(err, errTaken) {
		_, err = CheckBound(ctx, bucket, s.bucket)
	}
	return err
}
