package bucketjournal

import (
	"context"
	"iter"
	"slices"
	"strings"

	"github.com/wpd-io/wpd/blobstore"
)

// WithSortedListings returns a view of a store that needs no sorted listings from it. It asks only
// for whole folders, as a directory bucket of S3 requires. A listing takes memory for all keys of
// the folder, so the view suits only a journal bucket, where those are bounded.
func WithSortedListings(store *blobstore.Bucket) *blobstore.Bucket {
	return blobstore.ThroughSorter(store, func(raw blobstore.Raw) blobstore.Raw { return sortedListings{raw} })
}

type sortedListings struct{ blobstore.Raw }

func (s sortedListings) List(ctx context.Context, prefix, after string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		folder := prefix[:strings.LastIndexByte(prefix, '/')+1]
		var keys []string
		for key, err := range s.Raw.List(ctx, folder, "") {
			if err != nil {
				yield("", err)
				return
			}
			if key > after && strings.HasPrefix(key, prefix) {
				keys = append(keys, key)
			}
			if !yield("", nil) { // progress
				return
			}
		}
		slices.Sort(keys)
		for _, key := range slices.Compact(keys) {
			if !yield(key, nil) {
				return
			}
		}
	}
}
