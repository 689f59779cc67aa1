package reserve

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/wpd-io/wpd/blobstore"
	"github.com/wpd-io/wpd/internal/maintenance/gc/collect"
)

// createPatience is how long a collector's create is repeated, for example while access is denied.
const createPatience = 5 * time.Minute

var errNotCreated = fmt.Errorf("the store has not taken it within %v", createPatience)

// refusalsMax is after how many attempts without space a collector's create fails. Another node
// may take space between its release and its use, so one attempt is too few.
const refusalsMax = 3

// FailFast returns the view of the bucket for collectors. It is a background view whose creates end: with ErrFull if
// there is no space, and after createPatience in any case. The bucket would repeat them for ever. The collector that
// should make room would wait with it, and report no failure.
func (s *Store) FailFast() collect.Store { return failFast{s.bucket.Background(), s} }

// LendToPacks lets compaction use the reserve too, through [Store.FailFast], until stop is called. The caller must
// copy less than [Store.Spare], or no space is left for the checkpoints that free it again.
func (s *Store) LendToPacks() (stop func()) {
	s.lendsToPacks.Store(true)
	return func() { s.lendsToPacks.Store(false) }
}

type failFast struct {
	*blobstore.Bucket
	store *Store
}

func (f failFast) Create(ctx context.Context, key string, parts ...[]byte) error {
	ctx, stop := context.WithTimeoutCause(ctx, createPatience, errNotCreated)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	c := &call{Store: f.store, giveUp: cancel}
	err := f.Through(func(blobstore.Raw) blobstore.Raw { return c }).Create(ctx, key, parts...)
	if cause := context.Cause(ctx); err != nil && errors.Is(cause, ErrFull) {
		return cause
	}
	return err
}

// call takes the place of the Store for the attempts of one create of a collector.
type call struct {
	*Store
	refusals atomic.Int32
	giveUp   context.CancelCauseFunc
}

// Create implements blobstore.Raw.
func (c *call) Create(ctx context.Context, key string, parts [][]byte) error {
	err := c.create(ctx, key, parts, c.lendsToPacks.Load())
	if noSpace(err) && c.refusals.Add(1) >= refusalsMax {
		c.giveUp(c.explain(err))
	}
	return err
}
