package proof

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/wpd-io/wpd/blobstore/rawlimit"
	"github.com/wpd-io/wpd/internal/base/bucketurl"
	"github.com/wpd-io/wpd/internal/base/retry"
)

const (
	stepCleanUp = "remove the objects"
	// lateCreateWait is how long a store may take to carry out a create whose sender was killed.
	lateCreateWait = time.Second
	listingsMax    = 3
)

var errStillListed = errors.New("the store still lists objects that it has deleted")

// cleanUp removes the run's objects. No process may be running.
func (r *run) cleanUp(ctx context.Context) error {
	r.say(stepCleanUp)
	r.ledger.setLimits(r.Limits)
	ctx, cancel := context.WithTimeout(ctx, stepWait+r.Duration)
	defer cancel()
	if err := r.sweep(ctx); err != nil {
		r.result.Left = r.Prefix
		return fmt.Errorf("objects may be left below %s: %w", r.ledger.prefix, err)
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
	for range listingsMax {
		if err := retry.Sleep(ctx, lateCreateWait); err != nil {
			return err
		}
		found, err := rawlimit.Sweep(ctx, r.bucket, "", requestsAtOnce)
		if found == 0 || err != nil {
			return err
		}
	}
	return errStillListed
}
