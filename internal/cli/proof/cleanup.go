package proof

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/wpd-io/wpd/blobstore/rawlimit"
	"github.com/wpd-io/wpd/internal/base/bucketurl"
	"github.com/wpd-io/wpd/internal/base/retry"
)

// lateCreateWait is how long a store may take to carry out a create whose sender was killed.
const lateCreateWait = time.Second

const stepCleanUp = "remove the objects"

// cleanUp removes the run's objects. No process may be running.
func (r *run) cleanUp(ctx context.Context) error {
	r.say(stepCleanUp)
	r.ledger.setLimits(r.Limits)
	ctx, cancel := context.WithTimeout(ctx, stepWait+r.Duration)
	defer cancel()
	if err := r.sweep(ctx); err != nil {
		r.result.Left = r.Prefix
		return fmt.Errorf("remove the objects below %s: %w", r.Prefix, err)
	}
	return nil
}

// sweep deletes the keys that the ledger knows, because the listings may be stale. It then lists those that a late
// create has brought back.
func (r *run) sweep(ctx context.Context) error {
	if dir := bucketurl.Dir(r.url("")); dir != "" {
		return os.RemoveAll(dir) // with the directories, which a delete leaves
	}
	keys, creates := r.ledger.unsweptKeys()
	if creates == 0 {
		return nil
	}
	if err := eachKey(ctx, keys, r.bucket.Delete); err != nil {
		return err
	}
	for {
		if err := retry.Sleep(ctx, lateCreateWait); err != nil {
			return err
		}
		found, err := rawlimit.Sweep(ctx, r.bucket, "", requestsAtOnce)
		if found == 0 || err != nil {
			return err
		}
	}
}
