package blobstore

import "context"

// TryCreate sends one create, without b's retries, hedges, limits and metrics. It may take any time while it makes
// progress. After twice [Options.RequestTimeout] without any, it fails with context.DeadlineExceeded.
func TryCreate(ctx context.Context, b *Bucket, key string, parts [][]byte) error {
	ctx, cancel := withSilenceTimeout(ctx, 2*b.opts.RequestTimeout, nil)
	defer cancel()
	if err := b.raw.Create(ctx, key, parts); err != nil {
		return withTimeoutCause(ctx, err)
	}
	return nil
}
