package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"github.com/wpd-io/wpd/blobstore/doctor"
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
	ctx, cancel := context.WithTimeout(ctx, stepWait+r.Duration)
	defer cancel()
	places := r.opened()
	failures := make([]error, len(places))
	var sweeps sync.WaitGroup
	for i, p := range places {
		p.ledger.setLimits(r.Limits)
		sweeps.Go(func() {
			if err := p.sweep(ctx); err != nil {
				failures[i] = fmt.Errorf("objects may be left below %s: %w", p.ledger.prefix, err)
			}
		})
	}
	sweeps.Wait()
	err := errors.Join(failures...)
	if err != nil {
		r.result.Left = r.Prefix
	}
	return err
}

// sweep deletes the keys that the ledger knows, because the listings may be stale. It then lists those that a late
// create has brought back.
func (p *place) sweep(ctx context.Context) error {
	if p.localDir != "" {
		return os.RemoveAll(p.localDir) // with the directories, which a delete leaves
	}
	keys, creates := p.ledger.unsweptKeys()
	if creates == 0 {
		return nil
	}
	if err := eachKey(ctx, keys, p.bucket.Delete); err != nil {
		return err
	}
	for range listingsMax {
		if err := retry.Sleep(ctx, lateCreateWait); err != nil {
			return err
		}
		found, err := doctor.SweepScratch(ctx, p.bucket, "", requestsAtOnce)
		if found == 0 || err != nil {
			return err
		}
	}
	return errStillListed
}
