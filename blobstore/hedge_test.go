package blobstore_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/blobstore/filebucket"
	"github.com/wpd-io/wpd/internal/storage/blobcore"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

// TestHedgeNotInDirectory: a second write to a slow disk would only compete with the first.
func TestHedgeNotInDirectory(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		opened, err := blobstore.Open(t.Context(), "file://"+t.TempDir()+"?prefix=a/", blobcore.Options{})
		require.NoError(t, err)
		dir, err := filebucket.Open(t.TempDir())
		require.NoError(t, err)
		for _, b := range []*blobcore.Bucket{opened, blobcore.New(dir, blobcore.Options{})} {
			faults := blobtest.NewFaults(b.Raw())
			slow := faults.Add(blobtest.Fault{Delay: 5 * time.Second})
			view := b.Through(func(blobcore.Raw) blobcore.Raw { return faults })
			require.NoError(t, view.Create(t.Context(), "k", []byte("x")))
			require.Equal(t, 1, slow.Hits())
			require.NoError(t, b.Close())
		}
	})
}
