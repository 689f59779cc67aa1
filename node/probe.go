package node

import (
	"context"
	"errors"

	"github.com/wpd-io/wpd/blobstore"
)

// checkedBucket is a bucket whose Probe remembers a failure, as that of a node's start does.
type checkedBucket struct{ *blobstore.Bucket }

func (b checkedBucket) Probe(ctx context.Context) error { return blobstore.CheckSafety(ctx, b.Bucket) }

// needsProbe is a variable so that a test can measure a whole start on a Store.
var needsProbe = func(c *Config) bool { return c.Store == nil }

// startStoreCheck begins to find out whether a node may use a bucket. The function that it returns waits for the result.
func (c *Config) startStoreCheck(ctx context.Context, b *blobstore.Bucket) func() error {
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		err = refuseCopy(ctx, b)
		if err == nil && needsProbe(c) {
			err = c.probe(ctx, b)
		}
	}()
	return func() error {
		<-ended
		return err
	}
}

// afterCheck is a bucket that is written only once it has passed a check.
type afterCheck struct {
	*blobstore.Bucket
	checked func() error
}

func (b afterCheck) Create(ctx context.Context, key string, parts ...[]byte) error {
	if err := b.checked(); err != nil {
		return err
	}
	return b.Bucket.Create(ctx, key, parts...)
}

// probe checks a bucket before anything rests on it.
func (c *Config) probe(ctx context.Context, b *blobstore.Bucket) error {
	err := blobstore.CheckSafety(ctx, b)
	broken, ok := errors.AsType[*blobstore.ProbeError](err)
	switch {
	case ok && !c.UnsafeBucket:
		return &UnsafeBucketError{URL: b.URL(), Err: broken}
	case ok:
		c.Logger.Warn("UNSAFE BUCKET: acknowledged entries will be lost on it, and no node can be kept from writing; it is used because UnsafeBucket is set",
			"bucket", b.URL(), "promise", broken.Promise, "saw", broken.Saw)
		return nil
	case err != nil:
		return &BucketError{URL: b.URL(), Err: err}
	case c.UnsafeBucket:
		c.Logger.Warn("an unsafe bucket would be accepted: this one has shown no flaw, take that setting back", "bucket", b.URL())
	}
	return nil
}
