package blobstore_test

import (
	"context"
	"errors"
	"iter"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// unsorted lists its keys in a random order.
type unsorted struct {
	*blobtest.Mem
	onlyDirectories bool // it refuses other prefixes, as a directory bucket of S3 does
}

func (u unsorted) List(_ context.Context, prefix, _ string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if u.onlyDirectories && !strings.HasSuffix(prefix, "/") {
			yield("", errors.New("the prefix must end in a delimiter"))
			return
		}
		keys := u.Keys(prefix)
		for _, i := range rand.Perm(len(keys)) {
			if !yield(keys[i], nil) {
				return
			}
		}
	}
}

func TestProbeRefusesUnsortedListings(t *testing.T) {
	for _, onlyDirectories := range []bool{false, true} {
		store := unsorted{blobtest.NewMem(), onlyDirectories}
		store.Put("probe/0", nil) // with these, a listing is all but never sorted by chance
		store.Put("probe/1", nil)
		err := blobstore.New(store, blobstore.Options{BackoffMin: time.Millisecond}).Probe(t.Context())
		broken, ok := errors.AsType[*blobstore.ProbeError](err)
		require.True(t, ok, "%v", err)
		require.Equal(t, "listings are sorted by key", broken.Promise)
		require.Contains(t, broken.Saw, "use a general purpose bucket")
		require.Equal(t, []string{"probe/0", "probe/1"}, store.Keys(""))
	}
}

// TestOrderCheckOnCloud: short pages and the limit of one write a second to a name do not fail the check.
func TestOrderCheckOnCloud(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for seed := range uint64(50) {
			mem := blobtest.NewMem()
			require.NoError(t, blobstore.New(blobtest.LikeGCS(mem, seed), blobstore.Options{}).Probe(t.Context()))
			require.Empty(t, mem.Keys(""))
		}
	})
}
