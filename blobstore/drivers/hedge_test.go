package drivers_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestHedgeNotInDirectory: a second write to a slow disk would only compete with the first.
func TestHedgeNotInDirectory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		opened, err := drivers.Open(t.Context(), "file://"+t.TempDir()+"?prefix=a/", blobstore.Options{})
		require.NoError(t, err)
		dir, err := filebucket.Open(t.TempDir())
		require.NoError(t, err)
		for _, b := range []*blobstore.Bucket{opened, blobstore.New(dir, blobstore.Options{})} {
			faults := blobtest.NewFaults(b.Raw())
			slow := faults.Add(blobtest.Fault{Delay: 5 * time.Second})
			view := b.Through(func(blobstore.Raw) blobstore.Raw { return faults })
			require.NoError(t, view.Create(t.Context(), "k", []byte("x")))
			require.Equal(t, 1, slow.Hits())
			require.NoError(t, b.Close())
		}
	})
}
