package blobtest

import (
	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/cloudmodel"
)

// LikeS3 wraps a store in a model of S3 Standard. A create takes 40 ms at the median and 200 ms at the 99th
// percentile, a request carries 80 MB/s, and a few requests are throttled, fail or hang. A create whose caller has
// given up may still be stored. The seed decides the delays and the faults.
func LikeS3(raw blobstore.Raw, seed uint64) blobstore.Raw {
	return cloudmodel.New(raw, cloudmodel.S3(), seed)
}

// LikeGCS is [LikeS3] with the limit of GCS and R2: one write a second to one name.
func LikeGCS(raw blobstore.Raw, seed uint64) blobstore.Raw {
	return cloudmodel.New(raw, cloudmodel.GCS(), seed)
}
