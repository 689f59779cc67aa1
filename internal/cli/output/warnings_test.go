package output

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/blobtest"
	"github.com/wpd-io/wpd/testcluster/bubble"
)

func TestWarningsShowALongWaitOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var stderr strings.Builder
		faults := blobtest.NewFaults(blobtest.NewMem())
		outage := faults.Add(blobtest.Fault{Before: errors.New("status 500:\n  try again")})
		time.AfterFunc(8*time.Second, outage.Remove)
		bucket := blobstore.New(faults, blobstore.Options{Logger: Warnings(&stderr).With("bucket", "b")})
		require.NoError(t, bucket.Create(t.Context(), "k", []byte("v")))
		require.Regexp(t, `^warning: waiting for the store \(bucket b, op create, key k, waited \ds, attempts \d+\): .*status 500: try again.*\n$`, stderr.String())
	})
}
