package demo

import (
	"context"
	"errors"
	"fmt"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/blobstore/drivers"
	"github.com/wpd-io/wpd/internal/cli/exit"
	"github.com/wpd-io/wpd/internal/cli/output"
	"github.com/wpd-io/wpd/wal/offline"
)

// verifyOffline verifies a bucket on its own, with no node and no data
// directory, and returns what was found right.
func verifyOffline(ctx context.Context, url string) (_ string, err error) {
	bucket, err := drivers.Open(ctx, url, blobstore.Options{})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, bucket.Close()) }()
	r, err := offline.Verify(ctx, bucket, offline.VerifyOptions{})
	if err != nil {
		return "", fmt.Errorf("verify: %w", err)
	}
	if !r.OK() {
		return "", exit.WithCode(exit.DataLoss, fmt.Errorf("verify: found %s; the first is: %v", output.Plural(int(r.ProblemsTotal), "problem"), r.Problems[0]))
	}
	if r.Sealed != r.Chains {
		return "", fmt.Errorf("verify: only %d of %d chains are sealed, although the node was closed", r.Sealed, r.Chains)
	}
	return fmt.Sprintf("the bucket, read without a node: %s (%s) valid, %s complete and sealed, %s entries in both logs, with no duplicates",
		output.Plural(int(r.Objects), "object"), output.Size(int64(r.Bytes)), output.Plural(int(r.Chains), "chain"), output.Count(r.Entries)), nil
}
